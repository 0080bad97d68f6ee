//! Fields whose type differs from what a file contains, such as `500GiB` for a number of bytes.
//!
//! A field names its form in `#[serde(with = "As::<Option<Size>>")]`. A form's error continues a
//! sentence that begins with the key; see [`super::Place::refuse`].

use std::borrow::Cow;

use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value as Json;

pub(crate) trait Form {
    /// What the file contains.
    type Written: JsonSchema;
    type Value;

    fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self::Value, D::Error>;
}

/// A form that can also be written.
pub(crate) trait Show: Form {
    fn show(value: &Self::Value) -> Json;
}

/// The value of a form.
pub(crate) struct As<F: Form>(pub(crate) F::Value);

impl<F: Form> As<F> {
    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<F::Value, D::Error> {
        F::read(from)
    }
}

impl<F: Show> As<F> {
    pub(crate) fn serialize<S: Serializer>(value: &F::Value, to: S) -> Result<S::Ok, S::Error> {
        F::show(value).serialize(to)
    }
}

impl<'de, F: Form> Deserialize<'de> for As<F> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        F::read(deserializer).map(Self)
    }
}

impl<F: Form> JsonSchema for As<F> {
    fn schema_name() -> Cow<'static, str> {
        std::any::type_name::<F>().into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        F::Written::json_schema(generator)
    }
}

impl<F: Form> Form for Option<F> {
    type Written = Option<F::Written>;
    type Value = Option<F::Value>;

    fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self::Value, D::Error> {
        Ok(Option::<As<F>>::deserialize(deserializer)?.map(|it| it.0))
    }
}

impl<F: Form> Form for Vec<F> {
    type Written = Vec<F::Written>;
    type Value = Vec<F::Value>;

    fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self::Value, D::Error> {
        let items = Vec::<As<F>>::deserialize(deserializer)?;
        Ok(items.into_iter().map(|it| it.0).collect())
    }
}

impl<F: Show> Show for Vec<F> {
    fn show(items: &Self::Value) -> Json {
        items.iter().map(F::show).collect()
    }
}

/// Declares a form with its conversion, which returns a `Result<_, String>`, and optionally the
/// inverse, which returns JSON.
macro_rules! form {
    ($(#[$doc:meta])* $name:ident: $written:ty => $value:ty, $read:expr $(, $show:expr)? $(,)?) => {
        $(#[$doc])*
        pub(crate) struct $name;

        impl $crate::reading::form::Form for $name {
            type Written = $written;
            type Value = $value;

            fn read<'de, D: serde::Deserializer<'de>>(from: D) -> Result<$value, D::Error> {
                let read: fn($written) -> Result<$value, String> = $read;
                read(serde::Deserialize::deserialize(from)?).map_err(serde::de::Error::custom)
            }
        }

        $(impl $crate::reading::form::Show for $name {
            fn show(value: &$value) -> serde_json::Value {
                let show: fn(&$value) -> serde_json::Value = $show;
                show(value)
            }
        })?
    };
}

/// Declares the form of a text, with what is expected and a parser that returns an `Option`.
macro_rules! text_form {
    ($(#[$doc:meta])* $name:ident => $value:ty, $expected:expr, $parse:expr $(,)?) => {
        $crate::reading::form::form!($(#[$doc])* $name: String => $value, |text| {
            let parse: fn(&str) -> Option<$value> = $parse;
            parse(&text).ok_or_else(|| format!("expected {}", $expected))
        });
    };
}

/// Declares the form of one of several words. An enum of this crate derives its own instead.
macro_rules! choice {
    ($(#[$doc:meta])* $name:ident => $value:ty { $($word:literal => $meaning:expr),+ $(,)? }) => {
        #[derive(schemars::JsonSchema)]
        $(#[$doc])*
        #[schemars(extend("type" = "string", "enum" = [$($word),+]))]
        pub(crate) struct $name;

        impl $name {
            pub(crate) fn parse(text: &str) -> Option<$value> {
                [$(($word, $meaning)),+].into_iter().find(|it| it.0 == text).map(|it| it.1)
            }

            pub(crate) fn name(value: &$value) -> Option<&'static str> {
                [$(($word, $meaning)),+].into_iter().find(|it| it.1 == *value).map(|it| it.0)
            }
        }

        impl $crate::reading::form::Form for $name {
            type Written = Self;
            type Value = $value;

            fn read<'de, D: serde::Deserializer<'de>>(from: D) -> Result<$value, D::Error> {
                let word: String = serde::Deserialize::deserialize(from)?;
                Self::parse(&word).ok_or_else(|| serde::de::Error::custom("is not known"))
            }
        }

        impl $crate::reading::form::Show for $name {
            fn show(value: &$value) -> serde_json::Value {
                Self::name(value).into()
            }
        }
    };
}

/// Makes a struct that derives serde's traits for a protobuf message the form of that message.
macro_rules! message_form {
    ($($name:ident => $message:ty),+ $(,)?) => {
        $(impl $crate::reading::form::Form for $name {
            type Written = Self;
            type Value = $message;

            fn read<'de, D: serde::Deserializer<'de>>(from: D) -> Result<$message, D::Error> {
                Self::deserialize(from)
            }
        }

        impl $crate::reading::form::Show for $name {
            fn show(message: &$message) -> serde_json::Value {
                Self::serialize(message, serde_json::value::Serializer).unwrap_or_default()
            }
        })+
    };
}

pub(crate) use choice;
pub(crate) use form;
pub(crate) use message_form;
pub(crate) use text_form;
