//! Generates `Decode`, `Encode` and `Default`.

use proc_macro2::{Span, TokenStream};
use quote::{format_ident, quote, quote_spanned};
use syn::{Expr, ExprLit, Lit, spanned::Spanned};

use crate::{Input, attributes::FieldAttributes, versions::Versions};

/// The generated code for each field.
#[derive(Default)]
struct Parts<'i> {
    names: Vec<&'i syn::Ident>,
    reads: Vec<TokenStream>,
    writes: Vec<TokenStream>,
    tag_reads: Vec<TokenStream>,
    /// The tag, whether the field is written, and the code that writes it.
    tag_writes: Vec<(u32, TokenStream, TokenStream)>,
}

pub(crate) fn expand(input: &Input<'_>) -> TokenStream {
    let codec = if input.is_frequent { own_codec(input) } else { table_codec(input) };
    let (name, generics) = (&input.ast.ident, &input.ast.generics);
    let type_generics = generics.split_for_impl().1;
    let names = input.fields.iter().map(|field| field.ident);
    let defaults = input.fields.iter().map(default);
    quote! {
        #codec

        impl #generics ::core::default::Default for #name #type_generics {
            fn default() -> Self {
                Self { #(#names: #defaults),* }
            }
        }
    }
}

/// The lifetime of the bytes that are read, and the generics of an `impl` that has it.
fn decoding(input: &Input<'_>) -> (syn::Lifetime, TokenStream) {
    let generics = &input.ast.generics;
    match &input.lifetime {
        Some(lifetime) => (lifetime.clone(), quote!(#generics)),
        None => (syn::Lifetime::new("'de", Span::call_site()), quote!(<'de>)),
    }
}

/// Lets `protocol::codec::table` read and write the struct.
fn table_codec(input: &Input<'_>) -> TokenStream {
    let (name, generics) = (&input.ast.ident, &input.ast.generics);
    let type_generics = generics.split_for_impl().1;
    let (de, de_generics) = decoding(input);
    quote! {
        impl #de_generics protocol::codec::Decode<#de> for #name #type_generics {
            fn decode(
                reader: &mut protocol::codec::Reader<#de>,
                format: protocol::codec::Format,
            ) -> ::core::result::Result<Self, protocol::codec::DecodeError> {
                let mut value = <Self as ::core::default::Default>::default();
                protocol::codec::table::read(&mut value, reader, format)?;
                Ok(value)
            }
        }

        impl #generics protocol::codec::Encode for #name #type_generics {
            fn encode(
                &self,
                writer: &mut protocol::codec::Writer,
                format: protocol::codec::Format,
            ) -> ::core::result::Result<(), protocol::codec::EncodeError> {
                protocol::codec::table::write(self, writer, format)
            }
        }
    }
}

/// Generates code for each field.
fn own_codec(input: &Input<'_>) -> TokenStream {
    let whole = input.message.as_ref().map_or(Versions::ALL, |m| m.versions);
    // Only for whole messages do we know at compile time whether a struct can be flexible.
    let may_be_flexible = input.message.as_ref().is_none_or(|m| m.flexible_min != i16::MAX);
    let name = &input.ast.ident;
    let mut parts = Parts::default();
    for field in &input.fields {
        parts.add(&name.to_string(), field, whole);
    }
    let read_tags = may_be_flexible.then(|| parts.read_tags(&name.to_string()));
    let write_tags = may_be_flexible.then(|| parts.write_tags());
    let Parts { names, reads, writes, .. } = parts;

    let (generics, type_generics) = (&input.ast.generics, input.ast.generics.split_for_impl().1);
    let (de, de_generics) = decoding(input);
    quote! {
        impl #de_generics protocol::codec::Decode<#de> for #name #type_generics {
            #[allow(unused_variables, unused_mut)]
            fn decode(
                reader: &mut protocol::codec::Reader<#de>,
                format: protocol::codec::Format,
            ) -> ::core::result::Result<Self, protocol::codec::DecodeError> {
                #(#reads)*
                #read_tags
                Ok(Self { #(#names),* })
            }
        }

        impl #generics protocol::codec::Encode for #name #type_generics {
            #[allow(unused_variables)]
            fn encode(
                &self,
                writer: &mut protocol::codec::Writer,
                format: protocol::codec::Format,
            ) -> ::core::result::Result<(), protocol::codec::EncodeError> {
                #(#writes)*
                #write_tags
                Ok(())
            }
        }
    }
}

impl<'i> Parts<'i> {
    fn add(&mut self, name: &str, field: &FieldAttributes<'i>, whole: Versions) {
        let FieldAttributes { ident, ty, versions, nullable, .. } = field;
        let label = format!("{name}.{}", field.name);
        let default = default(field);
        let format = if field.flexible { quote!(format) } else { quote!(format.inflexible()) };
        let null_test = nullable.map(|n| n.test(versions.narrowed_to(whole)).unwrap_or(quote!(true)));
        let (read, write) = match null_test {
            Some(test) if field.tag.is_some() => (
                quote!(protocol::codec::read_optional_tag(reader, #format, #label, #test)?),
                quote!(protocol::codec::write_optional_tag(&self.#ident, writer, #format, #label, #test)),
            ),
            Some(test) => (
                quote!(protocol::codec::read_optional_field(reader, #format, #label, #test)?),
                quote!(protocol::codec::write_optional_field(&self.#ident, writer, #format, #label, #test)),
            ),
            None => (
                quote!(protocol::codec::read_field(reader, #format, #label)?),
                quote!(protocol::codec::write_field(&self.#ident, writer, #format, #label)),
            ),
        };
        let test = versions.test(whole);
        let is_default = is_default(field);
        let absent = (!field.ignorable).then(|| quote!(protocol::codec::absent_field(#is_default, format, #label)?;));
        self.names.push(ident);
        match (field.tag, test) {
            (Some(tag), test) => {
                let in_version = test.clone().unwrap_or(quote!(true));
                self.reads.push(quote!(let mut #ident: #ty = #default;));
                self.tag_reads.push(quote!(#tag if #in_version => #ident = #read,));
                self.tag_writes.push((tag, quote!(#in_version && !(#is_default)), write));
                if let Some(test) = test.filter(|_| !field.ignorable) {
                    self.writes.push(quote!(if !(#test) { #absent }));
                }
            }
            (None, None) => {
                self.reads.push(quote!(let #ident: #ty = #read;));
                self.writes.push(quote!(#write?;));
            }
            (None, Some(test)) => {
                self.reads.push(quote!(let #ident: #ty = if #test { #read } else { #default };));
                self.writes.push(quote!(if #test { #write?; } else { #absent }));
            }
        }
    }

    fn read_tags(&self, name: &str) -> TokenStream {
        // Kafka's name for the section.
        let label = format!("{name}._tagged_fields");
        let tag_reads = &self.tag_reads;
        let body = if tag_reads.is_empty() {
            quote!(protocol::codec::skip_tags(reader, #label)?;)
        } else {
            quote!(protocol::codec::read_tags(reader, #label, |tag, reader| {
                match tag {
                    #(#tag_reads)*
                    _ => {}
                }
                Ok(())
            })?;)
        };
        quote!(if format.flexible { #body })
    }

    fn write_tags(&mut self) -> TokenStream {
        if self.tag_writes.is_empty() {
            return quote!(if format.flexible {
                writer.unsigned_varint(0);
            });
        }
        self.tag_writes.sort_by_key(|(tag, ..)| *tag);
        let present: Vec<_> = self.tag_writes.iter().map(|(tag, ..)| format_ident!("present_{tag}")).collect();
        let conditions = self.tag_writes.iter().map(|(_, condition, _)| condition);
        let values = self
            .tag_writes
            .iter()
            .zip(&present)
            .map(|((tag, _, write), present)| quote!(if #present { writer.tagged_field(#tag, |writer| #write)?; }));
        quote!(if format.flexible {
            #(let #present = #conditions;)*
            writer.unsigned_varint(0 #(+ u32::from(#present))*);
            #(#values)*
        })
    }
}

/// Tests whether the field has its default.
pub(crate) fn is_default(field: &FieldAttributes<'_>) -> TokenStream {
    let (ident, ty, default) = (field.ident, field.ty, default(field));
    quote!(self.#ident == { let default: #ty = #default; default })
}

/// The default as an expression of the field's type.
fn default(field: &FieldAttributes<'_>) -> TokenStream {
    match &field.default {
        Some(Expr::Lit(ExprLit { lit: Lit::Str(text), .. })) => {
            let text = quote_spanned!(text.span()=> protocol::types::Str::from(#text));
            if field.nullable.is_some() { quote!(Some(#text)) } else { text }
        }
        Some(other) => quote_spanned!(other.span()=> #other),
        None => quote!(::core::default::Default::default()),
    }
}
