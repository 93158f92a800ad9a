# A Compose override for mailcow. See docs/guides/containers.md in the Pillarbox manual.
services:
  dovecot-mailcow:
    entrypoint: [/pillarbox/link-store.sh, /var/vmail, /docker-entrypoint.sh]
    # A new entry point clears the image's command.
    command: [/usr/bin/supervisord, -c, /etc/supervisor/supervisord.conf]
    volumes:
      - ./pillarbox:/pillarbox:ro
      # The parent of the mount point, so that each new mount appears here.
      - ${PILLARBOX_SHARED:-/srv/pillarbox/shared}:/store:rslave
