"""mail.py HOST deliver N sends message N. mail.py HOST check N expects messages 1 to N."""
import base64
import imaplib
import random
import smtplib
import sys


def message(n):
    body = base64.encodebytes(random.Random(n).randbytes(200_000 if n % 2 else 100))
    return (b"Subject: %d\n\n" % n + body).replace(b"\n", b"\r\n")


host, action, number = sys.argv[1], sys.argv[2], int(sys.argv[3])
user = "alice@example.org"
if action == "deliver":
    smtplib.LMTP(host, 24, "test").sendmail(user, user, message(number))
else:
    imap = imaplib.IMAP4(host)
    imap.login(user, "secret")
    found = imap.select()
    assert found == ("OK", [b"%d" % number]), found
    for n in range(1, number + 1):
        assert imap.fetch(str(n), "BODY[]")[1][0][1].endswith(message(n)), n
