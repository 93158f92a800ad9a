package alert

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"mime"
	"mime/quotedprintable"
	"net"
	"net/smtp"
	"os"
	"os/exec"
	"strings"
	"time"

	"pillarbox/internal/mailserver/postfix"
	"pillarbox/internal/program"
)

// sendMail prefers the host's mail server, which knows the site's relay and signs its mail.
// That server stops together with the mount, and a witness has none.
func sendMail(ctx context.Context, to string, m message, direct bool) error {
	origin := mailName(ctx, m.Host)
	text := m.mail(origin, to)
	err := submit(ctx, to, text)
	if err == nil || !direct {
		return err
	}
	if directErr := deliver(ctx, origin, to, text); directErr != nil {
		return fmt.Errorf("%w, and direct delivery failed: %w", err, directErr)
	}
	return nil
}

// mailName returns the domain of this host's system mail.
func mailName(ctx context.Context, host string) string {
	file, _ := os.ReadFile("/etc/mailname") // only Debian has it
	names := strings.Fields(string(file))
	if len(names) == 0 {
		ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		full, _ := program.Output(ctx, "hostname", "--fqdn") // the short name is the last resort
		names = strings.Fields(full)
	}
	return append(names, host)[0]
}

// mail formats the message with the line ends that sendmail expects.
func (m message) mail(origin, to string) []byte {
	subject := strings.ReplaceAll(mime.QEncoding.Encode("utf-8", m.Subject), "?= =?", "?=\n =?")
	text := bytes.NewBufferString(strings.Join([]string{
		"From: Pillarbox <root@" + origin + ">",
		"To: " + to,
		"Subject: " + subject,
		"Date: " + m.Time.Format(time.RFC1123Z),
		"Message-ID: <" + rand.Text() + "@" + origin + ">",
		"Auto-Submitted: auto-generated",
		"MIME-Version: 1.0",
		"Content-Type: text/plain; charset=utf-8",
		"Content-Transfer-Encoding: quoted-printable",
	}, "\n") + "\n\n")
	body := quotedprintable.NewWriter(text)
	_, _ = body.Write([]byte(m.Text)) // a bytes.Buffer does not fail
	_ = body.Close()
	return bytes.ReplaceAll(text.Bytes(), []byte("\r\n"), []byte("\n"))
}

// submit hands a message to the host's mail server.
func submit(ctx context.Context, to string, text []byte) error {
	ctx, cancel := context.WithTimeout(ctx, sendTimeout/3)
	defer cancel()
	path := program.Find("sendmail")
	if path == "" {
		return errors.New("this host has no sendmail program")
	}
	if program.Find("postfix") != "" { // its sendmail succeeds even if nothing will read the queue
		if running, err := postfix.IsRunning(ctx); !running {
			return cmp.Or(err, errors.New("this host's Postfix is stopped"))
		}
	}
	cmd := exec.CommandContext(ctx, path, "-i", "--", to)
	cmd.Stdin, cmd.WaitDelay = bytes.NewReader(text), time.Second
	// ErrWaitDelay means that it has succeeded, and left a process that delivers.
	if out, err := cmd.CombinedOutput(); err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		return fmt.Errorf("sendmail: %w: %.200s", err, bytes.TrimSpace(out))
	}
	return nil
}

// deliver tries the mail exchangers of the recipient's domain, or else the domain itself.
func deliver(ctx context.Context, origin, to string, text []byte) error {
	domain := to[strings.LastIndex(to, "@")+1:]
	exchangers, err := net.DefaultResolver.LookupMX(ctx, domain)
	if len(exchangers) == 0 {
		exchangers = []*net.MX{{Host: domain}}
	}
	for _, mx := range exchangers {
		if err = deliverTo(ctx, mx.Host, origin, to, text); err == nil || ctx.Err() != nil {
			break
		}
	}
	return err
}

func deliverTo(ctx context.Context, server, origin, to string, text []byte) error {
	conn, err := (&net.Dialer{Timeout: sendTimeout / 4}).DialContext(ctx, "tcp", net.JoinHostPort(server, "25"))
	if err != nil {
		return err
	}
	hangUp := func() { _ = conn.Close() } // the server's response decides
	defer hangUp()
	defer context.AfterFunc(ctx, hangUp)()
	c, err := smtp.NewClient(conn, server)
	if err != nil {
		return err
	}
	if err := c.Hello(origin); err != nil {
		return err
	}
	if offered, _ := c.Extension("STARTTLS"); offered {
		// Encryption is opportunistic, as between mail servers: the alternative is plain text.
		if err := c.StartTLS(&tls.Config{ServerName: server, InsecureSkipVerify: true}); err != nil {
			return err
		}
	}
	if err := cmp.Or(c.Mail("root@"+origin), c.Rcpt(to)); err != nil {
		return err
	}
	data, err := c.Data()
	if err != nil {
		return err
	}
	_, err = data.Write(text)
	if err = cmp.Or(err, data.Close()); err == nil {
		_ = c.Quit() // the server has accepted the message
	}
	return err
}
