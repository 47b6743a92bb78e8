//! Every request is answered, in the order in which it was sent.
