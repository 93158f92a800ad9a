# A single-node store beside a mail server. See docs/guides/containers.md in the Pillarbox manual.
services:
  pillarbox:
    image: ${PILLARBOX_IMAGE:-localhost/pillarbox}
    privileged: true
    # The mount identifies the mail server's threads and inotify watches through /proc.
    pid: host
    restart: unless-stopped
    stop_grace_period: 10m
    # An image that was loaded from the OCI archive has no health check of its own.
    healthcheck:
      test: [CMD, pillarbox-healthcheck]
      interval: 10s
      timeout: 10s
      start_period: 10m
    volumes:
      - ./config:/etc/pillarbox
      - ./data:/var/lib/pillarbox
      - ./shared:/store:rshared

  # Add your mail server's ports and configuration. Its accounts are in /store/mail.
  mail:
    image: ${MAIL_IMAGE:?set MAIL_IMAGE in .env to the image of your mail server}
    restart: unless-stopped
    depends_on:
      pillarbox:
        condition: service_healthy
    volumes:
      # The parent of the mount point, so that each new mount appears here.
      - ./shared:/store:rslave
