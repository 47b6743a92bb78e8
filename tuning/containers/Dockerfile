# From the top of the repository:
#   docker build -f tuning/containers/Dockerfile --build-arg RINGMASTER_COMMIT=$(git rev-parse HEAD) -t ringmaster .
FROM rust:1.100-bookworm AS build
WORKDIR /source
COPY . .
# The copy has no .git, from which the programs would take their commit.
ARG RINGMASTER_COMMIT
RUN cargo build --profile dist --locked --bin ringmaster --bin ringmaster-ctl

FROM debian:bookworm-slim
RUN apt-get update && apt-get install -y --no-install-recommends curl redis-tools && rm -r /var/lib/apt/lists \
    && install -d -o 6379 -g 6379 -m 750 /data
COPY --from=build /source/target/dist/ringmaster /source/target/dist/ringmaster-ctl /usr/local/bin/
USER 6379:6379
WORKDIR /data
ENTRYPOINT ["ringmaster"]
