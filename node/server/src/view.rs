//! Views: how a function says which parts of a core it may touch.
//!
//! A subject never gets the whole [`Core`](crate::core::Core). Work that needs several parts is a method of a *view*,
//! a struct of references to exactly those parts. Work that must also start a task, or have a higher subject act, takes
//! a *host*: a trait that lists the views it may borrow and the calls it may make. Both are resolved at
//! compile time.

/// Declares a view, and the trait by which the core lends it.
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
///     pub trait HasPusher { fn pusher(&mut self); }
/// }
/// ```
macro_rules! view {
    (
        $(#[$doc:meta])* $vis:vis struct $view:ident<$a:lifetime> { $($part:ident: $type:ty),+ $(,)? }
        $lender_vis:vis trait $lender:ident { fn $lend:ident(&mut self); }
    ) => {
        view!(@declare $(#[$doc])* $vis $view $a $($part: $type),+; $lender_vis $lender $lend (&mut Self) (&mut));
    };
    (
        $(#[$doc:meta])* $vis:vis struct $view:ident<$a:lifetime> { $($part:ident: $type:ty),+ $(,)? }
        $lender_vis:vis trait $lender:ident { fn $lend:ident(&self); }
    ) => {
        view!(@declare $(#[$doc])* $vis $view $a $($part: $type),+; $lender_vis $lender $lend (&Self) (&));
    };
    (
        @declare $(#[$doc:meta])* $vis:vis $view:ident $a:lifetime $($part:ident: $type:ty),+;
        $lender_vis:vis $lender:ident $lend:ident ($receiver:ty) $borrow:tt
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
        $lender_vis trait $lender {
            fn $lend(self: $receiver) -> $view<'_>;
        }

        impl $lender for $crate::core::Core {
            #[inline(always)]
            fn $lend(self: $receiver) -> $view<'_> {
                $view { $($part: view!(@borrow $borrow self.$part)),+ }
            }
        }
    };
    (@borrow ($($borrow:tt)+) $core:ident.$part:ident) => { $($borrow)+ $core.$part };
}

/// Declares the trait by which the core lends one part as it is, to read or to change.
///
/// ```text
/// part!(pub trait HasScheduler { fn scheduler / scheduler_mut -> Scheduler });
/// ```
macro_rules! part {
    ($vis:vis trait $lender:ident { fn $part:ident / $part_mut:ident -> $type:ty }) => {
        #[allow(dead_code, reason = "some parts are only read, others only changed")]
        $vis trait $lender {
            fn $part(&self) -> &$type;
            fn $part_mut(&mut self) -> &mut $type;
        }

        impl $lender for $crate::core::Core {
            #[inline(always)]
            fn $part(&self) -> &$type {
                &self.$part
            }

            #[inline(always)]
            fn $part_mut(&mut self) -> &mut $type {
                &mut self.$part
            }
        }
    };
}
