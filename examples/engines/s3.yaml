# Needs curl, and MinIO, which is `minio-server` on conda-forge. For another server, change `before`, `start` and `init`.
doc: Conditional writes of an S3 server are an atomic compare-and-set.
workload: {name: register, model: kv, keys: 1, mix: {read: 2, write: 1, cas: 5, delete: 1}}
cluster: {nodes: 1}
load: {clients: 6, rate: 100, time-limit: 10s, op-timeout: 5s}
nemesis: none
system:
  name: s3
  before: [mkdir, -p, "{{ node.data }}/buckets/bucket"]
  start: [minio, server, --quiet, --address, "{{ node.main }}", --certs-dir, "{{ node.data }}/certs", "{{ node.data }}/buckets"]
  env: {MINIO_UPDATE: "off", MINIO_BROWSER: "off"}
  version: [minio, --version]
  ready: {get: /minio/health/cluster}
  # Declared requests are not signed, so the bucket is opened to anonymous clients.
  files:
    policy.json: |
      {"Version": "2012-10-17",
       "Statement": [{"Principal": "*", "Effect": "Allow", "Action": "s3:*", "Resource": "arn:aws:s3:::bucket*"}]}
  init: [curl, --fail, --no-progress-meter, --retry, "5", --user, "minioadmin:minioadmin",
    --aws-sigv4, "aws:amz:us-east-1:s3", --header, "x-amz-content-sha256: UNSIGNED-PAYLOAD",
    --upload-file, "{{ node.data }}/policy.json", "http://{{ node.main }}/bucket?policy="]
  read: {get: "/bucket/{{ key }}", ok: "status in [200, 404]", value: body.n}
  write: {put: "/bucket/{{ key }}", json: {n: "{{ value }}"}}
  delete: {delete: "/bucket/{{ key }}"}
  # Reads the object's ETag, and replaces the object only if it still has that one, or is still absent.
  cas:
    - get: "/bucket/{{ key }}"
      ok: status in [200, 404]
      keep: {etag: headers.etag}
      done: body.n != expected
      swapped: false
    - put: "/bucket/{{ key }}"
      headers: {If-Match: "{{ etag if etag }}", If-None-Match: "{{ '*' if not etag }}"}
      json: {n: "{{ new }}"}
      fail: status in [404, 409, 412]
      swapped: true
