//! The HTTP/JSON API, a gateway to the gRPC services.
