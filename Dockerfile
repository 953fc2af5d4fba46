# One image for every role:
#
#   docker build -t strake .
#   docker run --rm strake --help
#
# A node that mounts needs the device and the right to mount:
#
#   docker run --device /dev/fuse --cap-add SYS_ADMIN -v strake:/data strake --role=all --data=/data --mount=/mnt

# For the licences of the page's parts.
FROM node:22-bookworm-slim AS npm
WORKDIR /src/assets
COPY assets/package.json assets/package-lock.json ./
RUN npm ci --no-audit --no-fund

FROM golang:1.26-bookworm AS build
# The context has no .git. To name the commit, pass --build-arg VERSION="$(.ci/version)".
ARG VERSION=
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
COPY --from=npm /src/assets/node_modules/ assets/node_modules/
RUN CGO_ENABLED=0 go build -trimpath -buildvcs=false -ldflags "-s -w -funcalign=64 -X main.version=${VERSION}" -o /strake . \
	&& .ci/tree /strake /out --image \
	&& mkdir -p /out/usr/share/doc/strake && .ci/licences --texts >/out/usr/share/doc/strake/copyright

# make image builds this stage alone, around bin/strake.
FROM scratch
COPY --from=build /out/ /
ENV PATH=/usr/bin:/usr/sbin
EXPOSE 9880 9881
# SIGTERM unmounts, flushes and leaves within 10 s; give it that (docker stop -t 15).
STOPSIGNAL SIGTERM
ENTRYPOINT ["/usr/bin/strake"]
