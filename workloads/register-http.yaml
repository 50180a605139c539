name: register-http
doc: the register test through the cluster's HTTP API
system: {interface: http}
