# Builds the image from a checkout without a local Go toolchain. compose.yaml uses this file.
# build.sh builds an equivalent image with the local toolchain.
ARG GO_IMAGE=golang:1.26
FROM ${GO_IMAGE} AS build
WORKDIR /src
COPY . .
RUN CGO_ENABLED=0 go build -trimpath -buildvcs=false -ldflags='-s -w' -o /programs/ ./cmd/...
RUN deploy/docker/root.sh /programs /image && mkdir -p /folders/data /folders/tmp

FROM scratch
COPY --from=build /image /
# Writable directories. A named volume inherits the owner of the directory that it is
# first mounted on.
COPY --from=build --chown=65532:65532 /folders /
ENV PATH=/usr/local/bin:/bin
USER 65532:65532
WORKDIR /data
EXPOSE 4150 4151 4160 4161 4162 4171
CMD ["/nsqlookupd"]
