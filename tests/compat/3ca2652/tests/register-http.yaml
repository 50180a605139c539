name: register-http
doc: the register test through the cluster's HTTP face
system: {interface: http}
