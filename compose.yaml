# This host's node: docker compose up -d (on Debian 12: docker-compose up -d)
# First run `flip init` in the image, as docs/guides/containers.md describes.
services:
  flip:
    image: flip
    pull_policy: never  # `make image` builds it
    container_name: flip
    restart: always
    network_mode: host
    logging:
      driver: json-file
      options: {max-size: 10m, max-file: "3"}
    read_only: true
    tmpfs: [/run, /tmp]
    cap_drop: [ALL]
    cap_add: [NET_ADMIN, NET_RAW]  # delete this line on an arbiter
    volumes:
      - flip-config:/etc/flip
      - flip-state:/var/lib/flip

# The container of `flip init` creates them, and `docker compose down -v` keeps them.
volumes:
  flip-config:
    name: flip-config
    external: true
  flip-state:
    name: flip-state
    external: true
