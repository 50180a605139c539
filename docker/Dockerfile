# The image of nodes and holders, built the usual way, with a registry at hand. From the
# repository's root:
#
#   docker build -f docker/Dockerfile -t tribunal-node .
#   tribunal run register --on docker            # needs no image: it makes its own
#   docker compose -f docker/compose.yaml up -d
#
# Without a registry: docker/build-image.sh, which `tribunal image` runs.
ARG BUILDER=rust:1.95-bookworm
ARG BASE=debian:bookworm-slim

FROM ${BUILDER} AS build
WORKDIR /src
COPY . .
RUN cargo build --release --locked --bin tribunal

FROM ${BASE}
RUN apt-get update \
 && apt-get install -y --no-install-recommends ca-certificates iptables iproute2 \
 && rm -rf /var/lib/apt/lists/* \
 && mkdir -p /data && chmod 1777 /data
COPY --from=build /src/target/release/tribunal /usr/bin/tribunal
LABEL tribunal.image=1
ENTRYPOINT ["/usr/bin/tribunal"]
