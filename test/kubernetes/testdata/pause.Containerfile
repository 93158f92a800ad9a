FROM scratch
COPY root/usr/bin/busybox /sleep
ENTRYPOINT ["/sleep", "1d"]
