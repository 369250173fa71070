"""The API's HTTP protocol: requests, content negotiation, body decoding and response formats."""
