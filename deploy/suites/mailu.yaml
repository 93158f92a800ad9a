# A Compose override for Mailu, which also needs mailu.conf. See docs/guides/containers.md in the Pillarbox manual.
services:
  imap:
    volumes:
      # The parent of the mount point, so that each new mount appears here.
      - ${PILLARBOX_SHARED:-/srv/pillarbox/shared}:/store:rslave
