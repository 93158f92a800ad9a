FROM scratch
COPY . /
CMD ["/usr/sbin/dovecot", "-F", "-c", "/config/dovecot.conf"]
