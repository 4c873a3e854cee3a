//! The attribute `#[wire]`, which implements the trait `Wire` of `flin-data` for a struct or an
//! enum. The module `codec` of that crate says how to use it. From this declaration:
//!
//! ```text
//! #[wire]
//! enum ListRead {
//!     Length = 1,
//!     Get { index: i64 } = 2,
//! }
//! ```
//!
//! it makes these two functions:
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
//! It is no derive, because it has to remove the numbers from an enum with fields. Rust allows
//! them there only with `repr(u8)`, which would make every operation and reply larger in memory.

use proc_macro2::TokenStream;
use quote::{format_ident, quote};
use syn::{
    BinOp, Data, DataEnum, DeriveInput, Error, Expr, Fields, Ident, LitInt, Member, Path, Result,
    Type, Variant, parse_quote,
};

/// Implements `Wire` for the struct or enum that follows.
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
    let parameters: Vec<_> = item.generics.type_params().map(|it| &it.ident).collect();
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
        for (number, flag) in numbers(variant)? {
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
        // The comment of a variant covers the fields whose names say enough.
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

/// The number of a variant. If it has two, each comes with the flag that it stands for.
fn numbers(variant: &Variant) -> Result<Vec<(u8, Option<bool>)>> {
    let number = |expression: &Expr| syn::parse2::<LitInt>(quote!(#expression))?.base10_parse();
    match &variant.discriminant {
        Some((_, Expr::Binary(both))) if matches!(both.op, BinOp::BitOr(_)) => {
            Ok(vec![(number(&both.left)?, Some(false)), (number(&both.right)?, Some(true))])
        }
        Some((_, only)) => Ok(vec![(number(only)?, None)]),
        None => Err(Error::new_spanned(&variant.ident, "this variant needs a number")),
    }
}

/// `ListRead` as "list read".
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
    /// The type that encodes them, and the variables of the fields that it encodes together.
    steps: Vec<(Path, Vec<Ident>)>,
    ends_with_bool: bool,
}

/// The code for a struct, or for one number of a variant.
struct Code {
    /// Binds the fields to their variables.
    pattern: TokenStream,
    put: TokenStream,
    take: TokenStream,
}

impl Layout {
    /// Reads the attributes of `fields`, and removes them.
    fn of(fields: &mut Fields) -> Result<Layout> {
        let mut steps: Vec<(Path, Vec<Ident>)> = Vec::new();
        for (index, field) in fields.iter_mut().enumerate() {
            let attribute = field.attrs.extract_if(.., |it| it.path().is_ident("wire")).next();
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
        let ends_with_bool = matches!(last, Some(Type::Path(it)) if it.path.is_ident("bool"));
        Ok(Layout { members: fields.members().collect(), steps, ends_with_bool })
    }

    /// `flag` is what the number of the variant says about the last field, if anything.
    fn code(&self, path: &TokenStream, flag: Option<bool>) -> Code {
        let mut steps = &self.steps[..];
        let variables = steps.iter().flat_map(|(_, variables)| variables);
        let mut values: Vec<_> = variables.map(|variable| quote!(#variable)).collect();

        if let (Some(flag), Some(last)) = (flag, values.last_mut()) {
            if flag && !self.ends_with_bool {
                *last = quote!(Some(#last));
            } else {
                // The number says all there is to say about this field.
                *last = if self.ends_with_bool { quote!(#flag) } else { quote!(None) };
                steps = &steps[..steps.len() - 1];
            }
        }

        let members = &self.members;
        let pattern = quote!(#path { #(#members: #values),* });
        let puts = steps.iter().map(|(form, fields)| quote!(#form::put(#(#fields,)* out);));
        let takes = steps.iter().map(|(form, it)| quote!(let (#(#it),*) = #form::take(input)?;));
        Code { put: quote!(#(#puts)*), take: quote!(#(#takes)* Ok(#pattern)), pattern }
    }
}
