//! Views: structs of references to some parts of a core.

/// Declares a view, and the method by which the core lends it.
///
/// Each field is named after the part of the core that it borrows, and is private to the module of the declaration.
/// `new` takes the parts in the same order, so that a view can lend a smaller one. A view that only reads is lent from
/// `&self`.
///
/// ```text
/// view! {
///     /// Sends messages to clients.
///     pub struct Pusher<'a> {
///         env: &'a Env,
///         clients: &'a mut Clients,
///     }
///     pub fn pusher(&mut self);
/// }
/// ```
macro_rules! view {
    (
        $(#[$doc:meta])* $vis:vis struct $view:ident<$a:lifetime> { $($part:ident: $type:ty),+ $(,)? }
        pub fn $lend:ident(&mut self);
    ) => {
        view!(@declare $(#[$doc])* $vis $view $a $($part: $type),+; $lend (&mut Self) (&mut));
    };
    (
        $(#[$doc:meta])* $vis:vis struct $view:ident<$a:lifetime> { $($part:ident: $type:ty),+ $(,)? }
        pub fn $lend:ident(&self);
    ) => {
        view!(@declare $(#[$doc])* $vis $view $a $($part: $type),+; $lend (&Self) (&));
    };
    (
        @declare $(#[$doc:meta])* $vis:vis $view:ident $a:lifetime $($part:ident: $type:ty),+;
        $lend:ident ($receiver:ty) $borrow:tt
    ) => {
        $(#[$doc])*
        $vis struct $view<$a> {
            $($part: $type),+
        }

        impl<$a> $view<$a> {
            #[allow(dead_code, clippy::too_many_arguments, reason = "not every view is lent by another")]
            #[inline(always)]
            pub fn new($($part: $type),+) -> Self {
                $view { $($part),+ }
            }
        }

        #[allow(dead_code, reason = "some views are only lent by other views")]
        impl $crate::core::Core {
            #[inline(always)]
            pub fn $lend(self: $receiver) -> $view<'_> {
                $view { $($part: view!(@borrow $borrow self.$part)),+ }
            }
        }
    };
    (@borrow ($($borrow:tt)+) $core:ident.$part:ident) => { $($borrow)+ $core.$part };
}
