# Three nodes over PostgreSQL, behind HAProxy. docs/guides/compose.md has the steps.
name: starling

x-node: &node
  image: ${STARLING_IMAGE:?set STARLING_IMAGE to starling:VERSION}
  restart: unless-stopped
  user: "990:990"
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  tmpfs: [/tmp]
  ulimits: { nofile: 200000 }
  stop_grace_period: 180s # more than drain_on_stop and grace_period together
  depends_on: [db]

services:
  # Directories are mounted, not files: a file that is replaced on the host stays old in a container.
  n1:
    <<: *node
    hostname: n1
    volumes: ["./imapd:/etc/imapd:ro", "./secrets:/secrets:ro", "blobs:/var/lib/imapd-blobs", "n1:/var/lib/imapd"]
  n2:
    <<: *node
    hostname: n2
    volumes: ["./imapd:/etc/imapd:ro", "./secrets:/secrets:ro", "blobs:/var/lib/imapd-blobs", "n2:/var/lib/imapd"]
  n3:
    <<: *node
    hostname: n3
    volumes: ["./imapd:/etc/imapd:ro", "./secrets:/secrets:ro", "blobs:/var/lib/imapd-blobs", "n3:/var/lib/imapd"]

  db:
    image: postgres:17
    restart: unless-stopped
    shm_size: 256mb
    stop_grace_period: 60s
    environment:
      POSTGRES_USER: imapd
      POSTGRES_DB: mail
      POSTGRES_PASSWORD_FILE: /run/secrets/db-password
    secrets: [db-password]
    volumes: ["db:/var/lib/postgresql/data"]

  haproxy:
    image: haproxy:3.2
    restart: unless-stopped
    ulimits: { nofile: 200000 }
    ports:
      - "143:10143"
      - "993:10993"
#sieve       - "4190:14190"
      - "127.0.0.1:24:10024" # LMTP has no login: only for a mail server on this machine
    volumes: ["./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro"]
    networks:
      default:
        ipv4_address: 172.30.143.2 # the nodes trust this address (imapd/config.toml)

networks:
  default:
    ipam:
      config: [{ subnet: 172.30.143.0/24, ip_range: 172.30.143.128/25, gateway: 172.30.143.1 }]

secrets:
  db-password: { file: ./secrets/db-password }

volumes: { db: {}, blobs: {}, n1: {}, n2: {}, n3: {} }
