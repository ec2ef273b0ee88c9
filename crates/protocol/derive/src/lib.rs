//! `#[derive(Message)]`: generates the encoder and decoder of a struct for all its versions.
//!
//! Used by `kalda-protocol` for requests, responses, stored records and their parts. It only
//! translates attributes into calls of `kalda_protocol::wire`, which defines the binary format.
//!
//! On the struct, `#[message(versions = 0..=13, flexible = 9..)]` declares a whole message. Without
//! this attribute, the struct is a part of another message and has its version. A request adds `key
//! = 3, response = MetadataResponse`; a coordinator record adds `record_type = 2`.
//!
//! On a field:
//! - `#[versions(1..)]`, `#[versions(0..=4)]`, `#[versions(2)]`: the versions with this field. The
//!   default is all.
//! - `#[nullable(7..)]`: the versions in which an `Option` may be null. The default is all versions
//!   of the field.
//! - `#[tag(0)]`: a tagged field. It is written only if it differs from its default.
//! - `#[default(-1)]`: the default value, if it differs from that of the type. `#[default(empty)]`
//!   is `Some` of an empty value.
//! - `#[long]`: a tagged string of Kalda, which can have more than Kafka's 32,767 bytes.
//! - `#[ignorable]`: if the version does not have the field, its value is dropped instead of being
//!   an error. In messages whose name ends with `Response`, this applies to every field, and null
//!   becomes an empty value if the version does not allow null. So a client gets a response in
//!   every version.

mod emit;
mod schema;

use proc_macro::TokenStream;

/// Generates `Default`, the field codec and, for whole messages, `kalda_protocol::Message`.
#[proc_macro_derive(
    Message,
    attributes(message, versions, nullable, tag, default, ignorable, long)
)]
pub fn derive_message(input: TokenStream) -> TokenStream {
    let input = syn::parse_macro_input!(input as syn::DeriveInput);
    match schema::Schema::parse(&input) {
        Ok(schema) => emit::emit(&schema).into(),
        Err(error) => error.to_compile_error().into(),
    }
}
