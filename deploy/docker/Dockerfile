# The image: the binary and the libraries that it needs. It has no shell, and does not run as root.
#
#   docker build -f deploy/docker/Dockerfile -t ledgermq .
#   docker build -f deploy/docker/Dockerfile -t ledgermq --target prebuilt --build-arg BINARY=ledgermq DIRECTORY-WITH-IT
#
# The second command uses an existing binary. It must be built on the Debian release of BASE, or on an older one. The stages are
# ordered so that this command needs none of those that compile.
ARG BASE=debian:bookworm-slim
ARG BUILDER=rust:1.100-bookworm

# Metadata, user and start command. No files yet.
FROM scratch AS image
ARG VERSION=0.3.0
ARG REVISION=unknown
LABEL org.opencontainers.image.title="LedgerMQ" \
      org.opencontainers.image.description="A message broker whose replicated, fsynced Raft log is its CommitLog" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${REVISION}" \
      org.opencontainers.image.source="https://github.com/ledgermq/ledgermq" \
      org.opencontainers.image.licenses="Apache-2.0"
ENV PATH=/usr/local/bin
# A number, because Kubernetes cannot check whether a user name means root.
USER 10001:10001
WORKDIR /var/lib/ledgermq
VOLUME /var/lib/ledgermq
# The last two are for clients of RocketMQ 4.
EXPOSE 8081 8082 8083 9876 10911
STOPSIGNAL SIGTERM
ENTRYPOINT ["/usr/local/bin/ledgermq"]
# One node for a first try: `docker run -p 127.0.0.1:8081:8081 ledgermq`. It is unprotected, so publish its port on loopback
# only. Clients of RocketMQ 4 do not say what they dialled, so routes name that address.
CMD ["dev", "--bind", "0.0.0.0", "--advertise", "127.0.0.1", "--insecure", "--data", "/var/lib/ledgermq"]

# The files of every image: a user, a data directory owned by that user, a directory for temporary files, and the public
# certificate authorities. Without those the client for S3 does not start, not even for a server without TLS.
FROM ${BASE} AS root
RUN apt-get update -qq \
 && apt-get install -y -qq --no-install-recommends ca-certificates \
 && mkdir -p /root-of-image/etc /root-of-image/usr/local/bin /root-of-image/var/lib \
 && cp --parents -t /root-of-image /etc/ssl/certs/ca-certificates.crt \
 && echo 'ledgermq:x:10001:10001::/var/lib/ledgermq:/usr/sbin/nologin' > /root-of-image/etc/passwd \
 && echo 'ledgermq:x:10001:' > /root-of-image/etc/group \
 && install -d -m 1777 /root-of-image/tmp \
 && install -d -m 0750 -o 10001 -g 10001 /root-of-image/var/lib/ledgermq

FROM root AS prebuilt-root
ARG BINARY=ledgermq
COPY ${BINARY} /root-of-image/usr/local/bin/ledgermq
RUN chmod 0755 /root-of-image/usr/local/bin/ledgermq \
 && ldd /root-of-image/usr/local/bin/ledgermq | grep -o '/[^ ]*' | xargs cp -L --parents -t /root-of-image

FROM image AS prebuilt
COPY --from=prebuilt-root /root-of-image /

FROM ${BUILDER} AS build
RUN apt-get update -qq \
 && apt-get install -y -qq --no-install-recommends g++ libclang-dev \
 && rm -rf /var/lib/apt/lists/*
WORKDIR /src
COPY . .
# The binary keeps the names of functions, for stack traces of defects. Compiled code is in the builder's cache, not in a layer,
# so RocksDB is compiled only once.
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/target \
    CARGO_TARGET_DIR=/target cargo build --profile dist --locked --package ledgermq --bin ledgermq \
 && mkdir /out \
 && strip --strip-debug -o /out/ledgermq /target/dist/ledgermq

FROM root AS built-root
COPY --from=build /out/ledgermq /root-of-image/usr/local/bin/ledgermq
RUN ldd /root-of-image/usr/local/bin/ledgermq | grep -o '/[^ ]*' | xargs cp -L --parents -t /root-of-image

FROM image
COPY --from=built-root /root-of-image /
