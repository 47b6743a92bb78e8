//! A failover or a restart keeps the data that exists.
