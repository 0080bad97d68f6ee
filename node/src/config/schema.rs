//! The vocabulary for declaring configuration keys.
//!
//! Each section declares its keys in a `KEYS` constant next to the code that reads them. The
//! declarations decide which keys a file may contain, map environment variables to keys, and
//! generate the configuration reference.

/// The structure of a value.
#[derive(Debug)]
pub(super) enum Shape {
    /// A single value, with the name of its type.
    Value(&'static str),
    /// Any structure; nothing below it is checked.
    Any,
    /// A map of declared keys.
    Section(&'static [Key]),
    /// A list of items of one shape.
    List(&'static Shape),
    /// A map with user-defined names. Variables set them in lower case, as in Distribution.
    Names(&'static Shape),
    /// A map with user-defined names that keep their case, such as header names.
    NamesAsGiven(&'static Shape),
}

/// What happens when a key is set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Support {
    /// The section reads it.
    Read,
    /// Loading warns that the key has no effect.
    Ignored,
    /// Loading fails, because ignoring the key would be unsafe.
    Unsupported,
}

/// The declaration of one key.
#[derive(Debug)]
pub(super) struct Key {
    /// The name in the file.
    pub(super) name: &'static str,
    /// The name of Distribution's Go field, which its environment variables use.
    pub(super) field: &'static str,
    pub(super) shape: Shape,
    /// Empty for none, a literal such as `60s`, or a Markdown phrase of several words.
    /// In tests, the reader checks literals against the default that it applies.
    pub(super) default: &'static str,
    /// Markdown for the reference. For an ignored or unsupported key, the reason.
    pub(super) description: &'static str,
    pub(super) support: Support,
}

impl Key {
    /// Declares a key of any shape.
    pub(super) const fn new(name: &'static str, shape: Shape, description: &'static str) -> Self {
        Self {
            name,
            field: name,
            shape,
            default: "",
            description,
            support: Support::Read,
        }
    }

    /// Declares a string.
    pub(super) const fn string(name: &'static str, description: &'static str) -> Self {
        Self::new(name, Shape::Value("string"), description)
    }

    /// Declares a boolean.
    pub(super) const fn boolean(name: &'static str, description: &'static str) -> Self {
        Self::new(name, Shape::Value("boolean"), description)
    }

    /// Declares an integer.
    pub(super) const fn integer(name: &'static str, description: &'static str) -> Self {
        Self::new(name, Shape::Value("integer"), description)
    }

    /// Declares a duration such as `1h30m`.
    pub(super) const fn duration(name: &'static str, description: &'static str) -> Self {
        Self::new(name, Shape::Value("duration"), description)
    }

    /// Declares a size such as `10MiB`.
    pub(super) const fn size(name: &'static str, description: &'static str) -> Self {
        Self::new(name, Shape::Value("size"), description)
    }

    /// Declares a list of strings.
    pub(super) const fn strings(name: &'static str, description: &'static str) -> Self {
        Self::new(name, Shape::List(&Shape::Value("string")), description)
    }

    /// Declares a map of HTTP header names to lists of values.
    pub(super) const fn headers(name: &'static str, description: &'static str) -> Self {
        Self::new(
            name,
            Shape::NamesAsGiven(&Shape::List(&Shape::Value("string"))),
            description,
        )
    }

    /// Declares a map of declared keys.
    pub(super) const fn section(name: &'static str, keys: &'static [Key]) -> Self {
        Self::new(name, Shape::Section(keys), "")
    }

    /// Declares a list, usually of `&Shape::Section(KEYS)`.
    pub(super) const fn list(name: &'static str, item: &'static Shape) -> Self {
        Self::new(name, Shape::List(item), "")
    }

    /// Declares a Distribution key that Roadstead does not need. The section need not read it.
    pub(super) const fn ignored(name: &'static str, reason: &'static str) -> Self {
        Self {
            support: Support::Ignored,
            ..Self::new(name, Shape::Any, reason)
        }
    }

    /// Declares a Distribution key that is rejected, with the risk of ignoring it. The section need
    /// not read it.
    pub(super) const fn unsupported(name: &'static str, risk: &'static str) -> Self {
        Self {
            support: Support::Unsupported,
            ..Self::new(name, Shape::Any, risk)
        }
    }

    /// Sets the default.
    pub(super) const fn default(self, default: &'static str) -> Self {
        Self { default, ..self }
    }

    /// Narrows the shape of an ignored or unsupported key, so that unrelated variables such as
    /// `REGISTRY_POLICY_PORT` do not set it.
    pub(super) const fn shape(self, shape: Shape) -> Self {
        Self { shape, ..self }
    }

    /// Sets the name of Distribution's Go field, where it differs from the key.
    pub(super) const fn field(self, field: &'static str) -> Self {
        Self { field, ..self }
    }

    /// Returns the default, if it is a literal value.
    pub(super) fn literal_default(&self) -> Option<&'static str> {
        Some(self.default).filter(|text| !text.is_empty() && !text.contains(' '))
    }
}

/// One step of a path through the tree.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// A declared key.
    Key(&'static str),
    /// A user-defined name, matched case-insensitively.
    Name(String),
    /// A zero-based list index.
    Index(usize),
}

impl Shape {
    /// Resolves the segments of a variable's name to the path of a setting.
    ///
    /// # Errors
    /// Fails if there is no such setting. The error holds the number of segments that matched and
    /// the names that could follow.
    pub(super) fn find(&'static self, segments: &[&str]) -> Result<Vec<Step>, Unknown> {
        let mut shape = self;
        let mut steps = Vec::with_capacity(segments.len());
        let mut matched = 0;
        while matched < segments.len() {
            // A key may itself contain `_`, and so span several segments. The longest declared key
            // wins: `private_key_id` over `private_key`.
            let longest = if matches!(shape, Self::Section(_)) {
                5
            } else {
                1
            };
            let found = (1..=longest).rev().find_map(|taken| {
                let segments = segments.get(matched..matched + taken)?;
                let (step, next) = shape.step(&segments.join("_"))?;
                Some((step, next, taken))
            });
            let known = shape.names();
            let (step, next, taken) = found.ok_or(Unknown { matched, known })?;
            steps.push(step);
            shape = next;
            matched += taken;
        }
        Ok(steps)
    }

    /// Returns whether the steps that [`Self::find`] returned lead to a string.
    pub(super) fn is_string_at(&'static self, steps: &[Step]) -> bool {
        let found = steps
            .iter()
            .try_fold(self, |shape, step| match (shape, step) {
                (Self::Section(keys), Step::Key(name)) => keys
                    .iter()
                    .find(|key| key.name == *name)
                    .map(|key| &key.shape),
                (Self::List(item) | Self::Names(item) | Self::NamesAsGiven(item), _) => Some(*item),
                _ => None,
            });
        matches!(found, Some(Self::Value("string")))
    }

    fn step(&'static self, segment: &str) -> Option<(Step, &'static Self)> {
        if segment.is_empty() {
            return None;
        }
        match self {
            Self::Value(_) => None,
            Self::Any => Some((Step::Name(segment.to_lowercase()), self)),
            Self::Names(shape) => Some((Step::Name(segment.to_lowercase()), shape)),
            Self::NamesAsGiven(shape) => Some((Step::Name(segment.to_owned()), shape)),
            Self::List(shape) => {
                // Accept only digits; the standard parser would also accept a sign.
                let plain = segment.bytes().all(|byte| byte.is_ascii_digit());
                plain.then(|| Some((Step::Index(segment.parse().ok()?), *shape)))?
            }
            Self::Section(keys) => {
                let same = |name: &str| name.eq_ignore_ascii_case(segment);
                let key = keys.iter().find(|key| same(key.name) || same(key.field))?;
                Some((Step::Key(key.name), &key.shape))
            }
        }
    }

    /// Returns the keys of a section, or of each item in a list of sections.
    pub(super) fn keys(&self) -> &'static [Key] {
        match self {
            Self::Section(keys) => keys,
            Self::List(item) => item.keys(),
            Self::Value(_) | Self::Any | Self::Names(_) | Self::NamesAsGiven(_) => &[],
        }
    }

    fn names(&self) -> Vec<&'static str> {
        match self {
            Self::Section(keys) => keys.iter().map(|key| key.name).collect(),
            _ => Vec::new(),
        }
    }
}

/// The error for a variable name that matches no setting.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Unknown {
    /// The number of leading segments that matched.
    pub(super) matched: usize,
    /// The names that could follow the matched segments.
    pub(super) known: Vec<&'static str>,
}
