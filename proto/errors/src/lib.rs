//! The texts of errors. Each error that can be translated is declared here once, and becomes a function with the name of its
//! code: `errors::topic_missing(name)`. The HTTP API shows codes and the names of values, so they must not change.

/// Declares errors as `code(values) "template"`. A template whose placeholders are not its values does not compile.
macro_rules! declare {
    ($($code:ident($($value:ident),*) $template:literal)*) => {
        pub(crate) const DECLARED: &[crate::Declaration] = &[$(declare!(@one $code($($value),*) $template)),*];
        $(
            #[doc = concat!("`` ", $template, " ``")]
            pub fn $code($($value: impl std::fmt::Display),*) -> crate::ErrorText {
                let text = format!($template, $($value = $value),*);
                crate::ErrorText::coded(text, &declare!(@one $code($($value),*) $template), vec![$($value.to_string()),*])
            }
        )*
    };
    (@one $code:ident($($value:ident),*) $template:literal) => {
        crate::Declaration { code: stringify!($code), template: $template, names: &[$(stringify!($value)),*] }
    };
}

/// Formats an [`ErrorText`] that has no code, and so no translation.
#[macro_export]
macro_rules! text {
    ($($format:tt)*) => { $crate::ErrorText::from(format!($($format)*)) };
}

mod cluster;
mod error_text;
mod rejections;
mod requests;
mod work_queue;

pub use cluster::*;
pub use error_text::{Code, Declaration, ErrorText};
pub use rejections::*;
pub use requests::*;
pub use work_queue::*;
