//! Generates the gRPC client and server. Describing the service here avoids the need for `protoc`.

use tonic_build::manual::{Builder, Method, Service};

fn main() {
    let greet = Method::builder()
        .name("greet")
        .route_name("Greet")
        .input_type("super::Person")
        .output_type("super::Greeting")
        .codec_path("tonic_prost::ProstCodec")
        .build();
    let service = Service::builder()
        .package("example")
        .name("Greeter")
        .method(greet)
        .build();

    Builder::new().compile(&[service]);
}
