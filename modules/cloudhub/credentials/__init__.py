"""Who a node is: the CA, join tokens, certificates and revocations, and the Secrets that hold them."""
