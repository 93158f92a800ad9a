# A Compose override for docker-mailserver. See docs/guides/containers.md in the Pillarbox manual.
services:
  mailserver:
    entrypoint: [/pillarbox/docker-mailserver.sh, /usr/bin/dumb-init, "--"]
    # A new entry point clears the image's command.
    command: [supervisord, -c, /etc/supervisor/supervisord.conf]
    volumes:
      - ./pillarbox:/pillarbox:ro
      # The parent of the mount point, so that each new mount appears here.
      - ${PILLARBOX_SHARED:-/srv/pillarbox/shared}:/store:rslave
