//! The gRPC interface.

#[derive(Clone, prost::Message)]
pub struct Person {
    #[prost(string, tag = "1")]
    pub name: String,
}

#[derive(Clone, prost::Message)]
pub struct Greeting {
    #[prost(string, tag = "1")]
    pub text: String,
}

tonic::include_proto!("example.Greeter");
