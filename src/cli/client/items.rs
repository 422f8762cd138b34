//! Reads a long list in a response one item at a time, so that a command holds only what it needs.

use std::fmt;
use std::io::{self, BufReader, Read};
use std::marker::PhantomData;
use std::time::Duration;

use hyper::body::Bytes;
use serde::Deserializer;
use serde::de::{DeserializeOwned, DeserializeSeed, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};

use super::{Client, Response, block_on};
use crate::cli::Failure;

impl Client {
    /// Like [`Client::get_blocking`], but passes each item of the list `field` to `on_item` as it arrives.
    /// Returns the response with that list empty.
    ///
    /// # Errors
    /// The agent is unreachable or returned an error, possibly after some items.
    pub(in crate::cli) fn get_items<T: DeserializeOwned>(
        &self,
        path: &str,
        query: &[(&str, String)],
        wait: Duration,
        field: &str,
        on_item: impl FnMut(T),
    ) -> Result<Value, Failure> {
        let response = self.open(path, query, self.blocking_timeout(wait))?;
        let mut body = Body {
            response: self.accept(response)?,
            chunk: Bytes::new(),
            failure: None,
        };
        let object = Object {
            field,
            items: Items(on_item, PhantomData),
        };

        let mut json = serde_json::Deserializer::from_reader(BufReader::new(&mut body));
        let rest = json.deserialize_map(object);
        // `end` reads the body to its end, without which the connection could not be reused.
        let rest = rest.and_then(|rest| json.end().map(|()| rest));
        match rest {
            Ok(rest) => {
                body.response.release();
                Ok(rest)
            }
            Err(error) => Err(body
                .failure
                .unwrap_or_else(|| self.unexpected(&error.to_string()))),
        }
    }
}

/// The body of a response as a blocking reader, which is what `serde_json` needs.
struct Body {
    response: Response,
    /// The unread part of the latest chunk.
    chunk: Bytes,
    /// The cause of a failed read, whose exit code an `io::Error` would lose.
    failure: Option<Failure>,
}

impl Read for Body {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty() {
            match block_on(self.response.chunk()) {
                Ok(Some(chunk)) => self.chunk = chunk,
                Ok(None) => return Ok(0),
                Err(failure) => {
                    self.failure = Some(failure);
                    return Err(io::ErrorKind::Other.into());
                }
            }
        }
        let part = self.chunk.split_to(buffer.len().min(self.chunk.len()));
        buffer[..part.len()].copy_from_slice(&part);
        Ok(part.len())
    }
}

/// Visits the response's object. It hands the list `field` to `items`, and returns the other fields.
struct Object<'a, F, T> {
    field: &'a str,
    items: Items<F, T>,
}

impl<'de, F: FnMut(T), T: DeserializeOwned> Visitor<'de> for Object<'_, F, T> {
    type Value = Value;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut fields: A) -> Result<Value, A::Error> {
        let mut rest = Map::new();
        while let Some(key) = fields.next_key::<String>()? {
            let value = if key == self.field {
                fields.next_value_seed(&mut self.items)?;
                Value::Array(Vec::new())
            } else {
                fields.next_value()?
            };
            rest.insert(key, value);
        }
        Ok(rest.into())
    }
}

/// Visits the list, and passes each item to the callback `F`.
struct Items<F, T>(F, PhantomData<T>);

impl<'de, F: FnMut(T), T: DeserializeOwned> DeserializeSeed<'de> for &mut Items<F, T> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_seq(self)
    }
}

impl<'de, F: FnMut(T), T: DeserializeOwned> Visitor<'de> for &mut Items<F, T> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a list")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        while let Some(item) = items.next_element()? {
            (self.0)(item);
        }
        Ok(())
    }
}
