# The built-in NATS with a monitoring port, through which each server reports its own replica of the stream.
# By default NATS syncs only every two minutes, so power failures are not among its faults.
cluster: {nodes: 3}
system:
  name: nats
  ports: [peer, client, monitor]
  start: [nats-server, -c, "{{ node.data }}/nats.conf", -m, "{{ node.monitor|port }}"]
  tolerates: [kill, pause, restart, partition, slow, bit-flip, truncate, transfer-leader]
  # NATS has no hash of a stream's content, so its size stands in for one. A replica that catches up drops old messages
  # before it gets new ones, so the last sequence number alone is not a position.
  agreement:
    get: /jsz?accounts=true&streams=true
    position: >-
      [body.account_details[0].stream_detail[0].state.first_seq, body.account_details[0].stream_detail[0].state.last_seq,
      body.account_details[0].stream_detail[0].state.messages]
    digest: body.account_details[0].stream_detail[0].state.bytes
