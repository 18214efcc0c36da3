//! Macros that declare configuration keys.

/// Expands key declarations to schema rows. Used directly for sections that nothing reads; see `section!`
/// for the syntax.
macro_rules! keys {
    ($($(#[doc = $doc:literal])+ $vis:vis $field:ident $(: $ty:ty)? = $key:expr;)*) => {
        &[$($key.declared(stringify!($field), concat!($($doc),+))$(.read_as::<$ty>())?),*]
    };
}

/// Declares a section: its schema rows (`KEYS`), a struct with one typed `Entry` per key and, optionally, the
/// public settings struct with its constructor `from_keys`.
///
/// ```text
/// section! {
///     struct ExampleKeys {
///         /// A `pub` key is also a field of the settings struct.
///         pub timeout: Duration = key(POSITIVE_TIME).default("5s").local();
///         /// A private key is read by `build`, which validates it or derives other fields from it.
///         host: Option<String> = key(Form::Text);
///         /// A key without a type is only checked.
///         burst = key(ANY_COUNT).no_effect("bursts are not limited yet");
///     }
///
///     /// The settings struct. Fields listed here are derived: they are the arguments of `from_keys`.
///     #[derive(Clone, Debug)]
///     pub struct ExampleSettings {
///         /// Parsed from `host`.
///         pub url: Url,
///     }
/// }
/// ```
///
/// The field name is the key's name, and the doc comment (one paragraph) is its description in the reference
/// page. Compilation fails if the type does not match the form, or if a scalar that may be absent is not an
/// `Option`.
macro_rules! section {
    (struct $keys:ident { $($body:tt)* } $($settings:tt)*) => {
        section!(@keys $keys $($body)*);
        section!(@settings $keys [$($settings)*] [] $($body)*);
    };

    (@keys $keys:ident $($(#[doc = $doc:literal])+ $vis:vis $field:ident $(: $ty:ty)? = $key:expr;)*) => {
        pub(crate) struct $keys {
            $($(pub(crate) $field: $crate::schema::field::Entry<$ty>,)?)*
        }

        impl $keys {
            pub(crate) const KEYS: &'static [$crate::schema::Key] =
                keys!($($(#[doc = $doc])+ $field $(: $ty)? = $key;)*);
        }

        impl $crate::schema::field::FromSection for $keys {
            fn from_section(section: &$crate::schema::tree::Section) -> Self {
                Self {
                    $($($field: $crate::schema::field::Entry::<$ty>::read(
                        section,
                        $key.declared(stringify!($field), "").name,
                    ),)?)*
                }
            }
        }
    };

    // Collects the `pub` keys, one declaration per step, then emits the settings struct if there is one.
    (@settings $keys:ident $settings:tt [$($public:tt)*]
        $(#[doc = $doc:literal])+ pub $field:ident: $ty:ty = $key:expr; $($rest:tt)*
    ) => {
        section!(@settings $keys $settings [$($public)* $(#[doc = $doc])+ $field: $ty,] $($rest)*);
    };
    (@settings $keys:ident $settings:tt $public:tt
        $(#[doc = $doc:literal])+ $field:ident $(: $ty:ty)? = $key:expr; $($rest:tt)*
    ) => {
        section!(@settings $keys $settings $public $($rest)*);
    };
    (@settings $keys:ident [] []) => {};
    (@settings $keys:ident
        [$(#[$meta:meta])* pub struct $name:ident {
            $($(#[$derived_meta:meta])* pub $derived:ident: $derived_ty:ty,)*
        }]
        [$($(#[$field_meta:meta])* $field:ident: $ty:ty,)*]
    ) => {
        $(#[$meta])*
        pub struct $name {
            $($(#[$field_meta])* pub $field: $ty,)*
            $($(#[$derived_meta])* pub $derived: $derived_ty,)*
        }

        impl $name {
            #[allow(unused_variables, reason = "a section may have no `pub` key")]
            #[allow(clippy::too_many_arguments, reason = "one argument for each computed field")]
            pub(crate) fn from_keys(keys: &$keys $(, $derived: $derived_ty)*) -> Self {
                Self { $($field: keys.$field.value(),)* $($derived,)* }
            }
        }
    };
}
