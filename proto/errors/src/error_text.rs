//! The text of an error, and how its code stays with it.

use std::fmt;
use std::ops::Deref;

/// An error that can be translated.
#[derive(Debug, PartialEq, Eq)]
pub struct Declaration {
    /// Its stable name.
    pub code: &'static str,
    /// The English text, with `{name}` for each value.
    pub template: &'static str,
    /// The names of the values, in the order of the template.
    pub names: &'static [&'static str],
}

/// The declaration of an error, with its values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Code {
    /// Which error it is.
    pub declaration: &'static Declaration,
    /// One for each of [`Declaration::names`].
    pub values: Vec<String>,
}

/// The English text of an error, with its code if it has one. Only the text is stored and compared.
#[derive(Clone)]
pub struct ErrorText {
    text: String,
    origin: Origin,
}

#[derive(Clone)]
enum Origin {
    Declared(Box<Code>),
    Undeclared,
    /// A table or another node gave only the text.
    Bare,
}

impl ErrorText {
    pub(crate) fn coded(text: String, declaration: &'static Declaration, values: Vec<String>) -> ErrorText {
        assert_eq!(values.len(), declaration.names.len(), "the values of {}", declaration.code);
        ErrorText { text, origin: Origin::Declared(Box::new(Code { declaration, values })) }
    }

    /// A text that was stored or sent without its code. Only such a text is matched against the templates.
    pub fn bare(text: String) -> ErrorText {
        ErrorText { text, origin: Origin::Bare }
    }

    /// The code and the values, if the error is a declared one.
    pub fn code(&self) -> Option<Code> {
        match &self.origin {
            Origin::Declared(code) => Some(Code::clone(code)),
            Origin::Undeclared => None,
            Origin::Bare => declarations().find_map(|declaration| parse(declaration, &self.text)),
        }
    }

    /// The code and then the values, which a peer gets beside the text. Empty without a code.
    pub fn code_for_peer(&self) -> Vec<String> {
        self.code().map_or_else(Vec::new, |it| [vec![it.declaration.code.to_owned()], it.values].concat())
    }

    /// An error with a peer's [`ErrorText::code_for_peer`]. An older peer sends no code, and a newer one may send an unknown one.
    pub fn from_peer(text: String, code: &[String]) -> ErrorText {
        let Some((code, values)) = code.split_first() else { return ErrorText::bare(text) };
        match declarations().find(|known| known.code == code && known.names.len() == values.len()) {
            Some(declaration) => ErrorText::coded(text, declaration, values.to_vec()),
            None => text.into(),
        }
    }

    /// Adds a sentence to the text. The code and its values stay, because programs rely on them.
    #[must_use]
    pub fn followed_by(self, sentence: &str) -> ErrorText {
        let origin = self.code().map_or(Origin::Undeclared, |code| Origin::Declared(Box::new(code)));
        ErrorText { text: format!("{}. {sentence}", self.text), origin }
    }

    /// Applies `redact` to the text and to each value: the values must not show what the text hides.
    #[must_use]
    pub fn redacted(mut self, redact: impl Fn(String) -> String) -> ErrorText {
        if let Origin::Declared(code) = &mut self.origin {
            code.values = code.values.drain(..).map(&redact).collect();
        }
        ErrorText { text: redact(self.text), ..self }
    }
}

fn declarations() -> impl Iterator<Item = &'static Declaration> {
    [
        crate::rejections::DECLARED,
        crate::cluster::DECLARED,
        crate::requests::DECLARED,
        crate::work_queue::DECLARED,
    ]
    .into_iter()
    .flatten()
}

/// Finds the values in a text that was printed from the template.
fn parse(declaration: &'static Declaration, text: &str) -> Option<Code> {
    let mut fixed_parts = declaration.template.split(['{', '}']).step_by(2).peekable();
    let mut rest = text.strip_prefix(fixed_parts.next()?)?;
    let mut found = Vec::new();
    while let Some(fixed) = fixed_parts.next() {
        // The text must end with the last fixed part. All others match at their first occurrence.
        let (value, after) = match fixed_parts.peek() {
            Some(_) => rest.split_once(fixed)?,
            None => (rest.strip_suffix(fixed)?, ""),
        };
        found.push(value);
        rest = after;
    }
    // A template can name a value twice.
    let places = declaration.template.split(['{', '}']).skip(1).step_by(2);
    let value_of =
        |name: &&str| Some(places.clone().zip(&found).find(|(place, _)| place == name)?.1.to_string());
    let values = declaration.names.iter().map(value_of).collect::<Option<_>>()?;
    rest.is_empty().then_some(Code { declaration, values })
}

impl From<String> for ErrorText {
    fn from(text: String) -> ErrorText {
        ErrorText { text, origin: Origin::Undeclared }
    }
}

impl From<&str> for ErrorText {
    fn from(text: &str) -> ErrorText {
        text.to_owned().into()
    }
}

impl Deref for ErrorText {
    type Target = str;

    fn deref(&self) -> &str {
        &self.text
    }
}

impl PartialEq for ErrorText {
    fn eq(&self, other: &ErrorText) -> bool {
        self.text == other.text
    }
}

impl Eq for ErrorText {}

impl fmt::Display for ErrorText {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.text.fmt(out)
    }
}

impl fmt::Debug for ErrorText {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.text.fmt(out)
    }
}

impl std::error::Error for ErrorText {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bare_text_of_each_error_has_its_own_code_and_values() {
        for declaration in declarations() {
            let values = declaration.names.iter().map(|name| format!("{{{name}}}")).collect();
            assert_eq!(
                ErrorText::bare(declaration.template.into()).code(),
                Some(Code { declaration, values })
            );
        }
        for text in ["", "the body is empty.", "topic a exists", "the topic a does not exist"] {
            assert_eq!(ErrorText::bare(text.into()).code(), None, "{text}");
        }
        assert_eq!(ErrorText::from("the body is empty").code(), None, "only bare texts are matched");
    }

    #[test]
    fn a_peer_gets_values_that_the_text_cannot_separate() {
        let sent = crate::queues_fewer("a has b", 4, 2);
        let received = |code: &[String]| ErrorText::from_peer(sent.to_string(), code).code_for_peer();
        assert_eq!(received(&sent.code_for_peer()), ["queues_fewer", "a has b", "4", "2"]);
        assert_eq!(received(&[])[0], "queues_fewer", "from an older node");
        assert!(received(&["newer".into()]).is_empty() && received(&["queues_fewer".into()]).is_empty());
    }

    #[test]
    fn values_are_redacted_with_the_text() {
        let error = crate::user_missing("/srv/x").redacted(|text| text.replace("/srv", "..."));
        assert_eq!((&*error, &*error.code_for_peer()[1]), ("there is no user .../x", ".../x"));
    }
}
