//! Tests of the ingress.
