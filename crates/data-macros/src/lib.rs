//! Provides the `#[wire]` attribute, which implements `flin-data`'s `Wire` trait for a struct or an
//! enum. That crate's `codec` module explains how to use it. Given this declaration:
//!
//! ```text
//! #[wire]
//! enum ListRead {
//!     Length = 1,
//!     Get { index: i64 } = 2,
//! }
//! ```
//!
//! the macro generates these two functions:
//!
//! ```text
//! fn put(&self, out: &mut impl Encoder) {
//!     match self {
//!         Self::Length {} => { 1_u8.put(out); }
//!         Self::Get { index: field_0 } => { 2_u8.put(out); Wire::put(field_0, out); }
//!     }
//! }
//!
//! fn take(input: &mut Decoder) -> Result<Self, Malformed> {
//!     let unknown = input.expected("list read");
//!     match input.byte()? {
//!         1 => { Ok(Self::Length {}) }
//!         2 => { let field_0 = Wire::take(input)?; Ok(Self::Get { index: field_0 }) }
//!         _ => Err(unknown),
//!     }
//! }
//! ```
//!
//! This is an attribute rather than a derive macro because it has to remove the discriminants from
//! enums with fields. Rust only allows them there with `repr(u8)`, which would make every operation
//! and reply larger in memory.

use proc_macro2::TokenStream;
use quote::{format_ident, quote};
use syn::{
    BinOp, Data, DataEnum, DeriveInput, Error, Expr, Fields, Ident, LitInt, Member, Path, Result,
    Type, Variant, parse_quote,
};

/// Implements `Wire` for the annotated struct or enum.
#[proc_macro_attribute]
pub fn wire(_: proc_macro::TokenStream, item: proc_macro::TokenStream) -> proc_macro::TokenStream {
    syn::parse(item).and_then(expand).unwrap_or_else(Error::into_compile_error).into()
}

fn expand(mut item: DeriveInput) -> Result<TokenStream> {
    let (put, take) = match &mut item.data {
        Data::Struct(data) => {
            let layout = Layout::of(&mut data.fields)?;
            let Code { pattern, put, take } = layout.code(&quote!(Self), None);
            (quote!(let #pattern = self; #put), take)
        }
        Data::Enum(data) => expand_enum(&item.ident, data)?,
        Data::Union(_) => return Err(Error::new_spanned(&item, "a union has no binary form")),
    };

    let name = &item.ident;
    let parameters: Vec<_> = item.generics.type_params().map(|param| &param.ident).collect();
    Ok(quote! {
        #item

        impl<#(#parameters: crate::codec::Wire),*> crate::codec::Wire for #name<#(#parameters),*> {
            fn put(&self, out: &mut impl crate::codec::Encoder) { #put }

            fn take(
                input: &mut crate::codec::Decoder,
            ) -> std::result::Result<Self, crate::codec::Malformed> { #take }
        }
    })
}

/// Returns the bodies of `put` and `take`.
fn expand_enum(name: &Ident, data: &mut DataEnum) -> Result<(TokenStream, TokenStream)> {
    let has_fields = data.variants.iter().any(|variant| !variant.fields.is_empty());
    let mut used = Vec::new();
    let mut puts = Vec::new();
    let mut takes = Vec::new();

    for variant in &mut data.variants {
        let layout = Layout::of(&mut variant.fields)?;
        let ident = &variant.ident;
        for (number, flag) in variant_tags(variant)? {
            if used.contains(&number) {
                return Err(Error::new_spanned(ident, format!("{number} is used twice")));
            }
            used.push(number);

            let Code { pattern, put, take } = layout.code(&quote!(Self::#ident), flag);
            puts.push(quote!(#pattern => { crate::codec::Wire::put(&#number, out); #put }));
            takes.push(quote!(#number => { #take }));
        }

        if has_fields {
            variant.discriminant = None;
        }
        // Fields with self-explanatory names are covered by the variant's doc comment.
        for field in &mut variant.fields {
            field.attrs.push(parse_quote!(#[allow(missing_docs)]));
        }
    }

    let what = words(name);
    let take = quote! {
        let unknown = input.expected(#what);
        match input.byte()? { #(#takes)* _ => Err(unknown) }
    };
    Ok((quote!(match self { #(#puts)* }), take))
}

/// Returns the variant's tag. If the variant has two tags, each is paired with the flag value that
/// it encodes.
fn variant_tags(variant: &Variant) -> Result<Vec<(u8, Option<bool>)>> {
    let number = |expression: &Expr| syn::parse2::<LitInt>(quote!(#expression))?.base10_parse();
    match &variant.discriminant {
        Some((_, Expr::Binary(both))) if matches!(both.op, BinOp::BitOr(_)) => {
            Ok(vec![(number(&both.left)?, Some(false)), (number(&both.right)?, Some(true))])
        }
        Some((_, only)) => Ok(vec![(number(only)?, None)]),
        None => Err(Error::new_spanned(&variant.ident, "this variant needs a number")),
    }
}

/// Converts a type name to lowercase words, so that `ListRead` becomes "list read".
fn words(name: &Ident) -> String {
    let mut words = String::new();
    for letter in name.to_string().chars() {
        if letter.is_uppercase() && !words.is_empty() {
            words.push(' ');
        }
        words.push(letter.to_ascii_lowercase());
    }
    words
}

/// The fields of a struct or a variant.
struct Layout {
    members: Vec<Member>,
    /// The encoding steps. Each consists of the type that does the encoding and the variables of
    /// the fields that it encodes together.
    steps: Vec<(Path, Vec<Ident>)>,
    ends_with_bool: bool,
}

/// The generated code for a struct, or for one tag of a variant.
struct Code {
    /// A pattern that binds the fields to their variables.
    pattern: TokenStream,
    put: TokenStream,
    take: TokenStream,
}

impl Layout {
    /// Builds the layout from the `#[wire]` attributes on `fields`, and removes those attributes.
    fn of(fields: &mut Fields) -> Result<Layout> {
        let mut steps: Vec<(Path, Vec<Ident>)> = Vec::new();
        for (index, field) in fields.iter_mut().enumerate() {
            let attribute = field.attrs.extract_if(.., |attr| attr.path().is_ident("wire")).next();
            let form = match attribute {
                Some(attribute) => attribute.parse_args::<Path>()?,
                None => parse_quote!(crate::codec::Wire),
            };

            let variable = format_ident!("field_{index}");
            match steps.last_mut() {
                Some((_, variables)) if form.is_ident("joined") => variables.push(variable),
                _ => steps.push((form, vec![variable])),
            }
        }

        let last = fields.iter().last().map(|field| &field.ty);
        let ends_with_bool = matches!(last, Some(Type::Path(ty)) if ty.path.is_ident("bool"));
        Ok(Layout { members: fields.members().collect(), steps, ends_with_bool })
    }

    /// Generates the code for these fields. `flag` is set if the variant's tag encodes the value or
    /// presence of the last field.
    fn code(&self, path: &TokenStream, flag: Option<bool>) -> Code {
        let mut steps = &self.steps[..];
        let variables = steps.iter().flat_map(|(_, variables)| variables);
        let mut values: Vec<_> = variables.map(|variable| quote!(#variable)).collect();

        if let (Some(flag), Some(last)) = (flag, values.last_mut()) {
            if flag && !self.ends_with_bool {
                *last = quote!(Some(#last));
            } else {
                // The tag fully determines this field, so the field is not encoded separately.
                *last = if self.ends_with_bool { quote!(#flag) } else { quote!(None) };
                steps = &steps[..steps.len() - 1];
            }
        }

        let members = &self.members;
        let pattern = quote!(#path { #(#members: #values),* });
        let puts = steps.iter().map(|(form, fields)| quote!(#form::put(#(#fields,)* out);));
        let takes =
            steps.iter().map(|(form, fields)| quote!(let (#(#fields),*) = #form::take(input)?;));
        Code { put: quote!(#(#puts)*), take: quote!(#(#takes)* Ok(#pattern)), pattern }
    }
}
