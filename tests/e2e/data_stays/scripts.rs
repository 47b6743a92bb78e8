//! Nothing sees or stores half of a script that runs past `busy-reply-threshold`.
