//! The `#[derive(Event)]` macro. Use it through `highwater-client`, which re-exports it and defines
//! the trait.

use proc_macro2::{Span, TokenStream};
use quote::{quote, quote_spanned};
use syn::meta::ParseNestedMeta;
use syn::spanned::Spanned;
use syn::{Data, DeriveInput, Error, Fields, LitInt, LitStr, Path, Result};

/// Implements the `Event` trait. `highwater_client::event` documents the `#[event(...)]` options.
#[proc_macro_derive(Event, attributes(event))]
pub fn derive_event(input: proc_macro::TokenStream) -> proc_macro::TokenStream {
    let input = syn::parse_macro_input!(input as DeriveInput);
    expand(&input).unwrap_or_else(Error::into_compile_error).into()
}

/// The options of the `#[event(...)]` attribute.
#[derive(Default)]
struct Options {
    name: Option<LitStr>,
    version: Option<LitInt>,
    key: Option<LitStr>,
    format: Option<LitStr>,
    schema: Option<Path>,
}

impl Options {
    fn parse(input: &DeriveInput) -> Result<Self> {
        let mut options = Self::default();
        for attribute in input.attrs.iter().filter(|attribute| attribute.path().is_ident("event")) {
            attribute.parse_nested_meta(|meta| options.parse_option(&meta))?;
        }
        Ok(options)
    }

    fn parse_option(&mut self, meta: &ParseNestedMeta<'_>) -> Result<()> {
        if meta.path.is_ident("name") {
            set_once(&mut self.name, meta)
        } else if meta.path.is_ident("version") {
            set_once(&mut self.version, meta)
        } else if meta.path.is_ident("key") {
            set_once(&mut self.key, meta)
        } else if meta.path.is_ident("format") {
            set_once(&mut self.format, meta)
        } else if meta.path.is_ident("schema") {
            set_once(&mut self.schema, meta)
        } else {
            Err(meta.error("unknown option: expected name, version, key, format or schema"))
        }
    }
}

fn set_once<T: syn::parse::Parse>(
    option: &mut Option<T>,
    meta: &ParseNestedMeta<'_>,
) -> Result<()> {
    if option.is_some() {
        return Err(meta.error("duplicate option"));
    }
    *option = Some(meta.value()?.parse()?);
    Ok(())
}

fn expand(input: &DeriveInput) -> Result<TokenStream> {
    let options = Options::parse(input)?;
    let Some(name) = &options.name else {
        let text = "an event needs a name: #[event(name = \"order.placed\", key = \"order_id\")]";
        return Err(Error::new(input.ident.span(), text));
    };
    check_name(name)?;
    let version = match &options.version {
        Some(version) => match version.base10_parse::<u32>() {
            Ok(0) | Err(_) => {
                return Err(Error::new(version.span(), "the version must be a positive integer"));
            }
            Ok(number) => number,
        },
        None => 1,
    };
    let format = match options.format.as_ref().map(|format| (format.value(), format.span())) {
        None => quote!(Json),
        Some((format, _)) if format == "json" => quote!(Json),
        Some((format, _)) if format == "protobuf" => quote!(Protobuf),
        Some((_, span)) => {
            return Err(Error::new(span, "unknown format: expected \"json\" or \"protobuf\""));
        }
    };
    let key = match &options.key {
        Some(key) => key_expression(input, key)?,
        None => quote!(::core::option::Option::None),
    };
    let schema = options.schema.as_ref().map(|schema| {
        quote! {
            const SCHEMA: ::core::option::Option<::highwater_client::schema::EventSchema> =
                ::core::option::Option::Some(#schema);
        }
    });
    let ident = &input.ident;
    let (impl_generics, type_generics, where_clause) = input.generics.split_for_impl();
    Ok(quote! {
        impl #impl_generics ::highwater_client::event::Event for #ident #type_generics #where_clause {
            const NAME: &'static str = #name;
            const VERSION: u32 = #version;
            type Format = ::highwater_client::event::#format;
            #schema

            fn key(&self) -> ::core::option::Option<::highwater_client::event::Key> {
                #key
            }
        }
    })
}

/// Restricts names to a simple form, because they appear in headers and in other services' code.
fn check_name(name: &LitStr) -> Result<()> {
    let text = name.value();
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_' || c == '-';
    let is_valid = text.split('.').all(|part| !part.is_empty() && part.chars().all(is_allowed));
    if is_valid {
        return Ok(());
    }
    let text = "invalid name: use dot-separated words of a-z, 0-9, - and _, as in \"order.placed\"";
    Err(Error::new(name.span(), text))
}

fn key_expression(input: &DeriveInput, key: &LitStr) -> Result<TokenStream> {
    let Data::Struct(data) = &input.data else {
        let text = "`key` requires a struct; implement Event manually for this type";
        return Err(Error::new(key.span(), text));
    };
    let wanted = key.value();
    let name_of = |index: usize, field: &syn::Field| match &field.ident {
        Some(ident) => ident.to_string(),
        None => index.to_string(),
    };
    let found = data.fields.iter().enumerate().find(|(n, field)| name_of(*n, field) == wanted);
    let Some((index, field)) = found else {
        let names: Vec<String> =
            data.fields.iter().enumerate().map(|(n, field)| name_of(n, field)).collect();
        let text = match &data.fields {
            Fields::Unit => format!("no field '{wanted}': the struct has no fields"),
            _ => format!("no field '{wanted}': expected one of {}", names.join(", ")),
        };
        return Err(Error::new(key.span(), text));
    };
    let member: TokenStream = match &field.ident {
        Some(ident) => quote!(#ident),
        None => {
            let index =
                syn::Index { index: u32::try_from(index).unwrap_or(0), span: Span::call_site() };
            quote!(#index)
        }
    };
    // Spanned, so that the compiler points at the field if its type does not implement `ToString`.
    Ok(quote_spanned! { field.ty.span() =>
        ::core::option::Option::Some(::std::string::ToString::to_string(&self.#member).into())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the error for a struct with this attribute. Checking the compiler's own output
    /// instead would rebuild the whole workspace.
    fn error_of(attribute: &str) -> String {
        let text = format!("{attribute} struct Placed {{ order_id: String, amount: u64 }}");
        expand(&syn::parse_str(&text).unwrap()).unwrap_err().to_string()
    }

    #[test]
    fn errors_explain_how_to_fix_the_attribute() {
        let cases = [
            ("", "an event needs a name: #[event(name = \"order.placed\", key = \"order_id\")]"),
            (
                r#"#[event(name = "Order Placed")]"#,
                "invalid name: use dot-separated words of a-z, 0-9, - and _, as in \"order.placed\"",
            ),
            (
                r#"#[event(name = "order.placed", version = 0)]"#,
                "the version must be a positive integer",
            ),
            (
                r#"#[event(name = "order.placed", format = "avro")]"#,
                "unknown format: expected \"json\" or \"protobuf\"",
            ),
            (
                r#"#[event(name = "order.placed", key = "id")]"#,
                "no field 'id': expected one of order_id, amount",
            ),
            (r#"#[event(name = "order.placed", name = "order.paid")]"#, "duplicate option"),
            (
                r#"#[event(name = "order.placed", topic = "orders")]"#,
                "unknown option: expected name, version, key, format or schema",
            ),
        ];
        for (attribute, expected) in cases {
            assert_eq!(error_of(attribute), expected, "{attribute}");
        }
    }
}
