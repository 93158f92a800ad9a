package postfix

import (
	"context"
	"errors"
	"net"
	"net/textproto"
	"path/filepath"
	"strings"
	"time"
)

// lmtpServer turns the first destination of a next hop into a socket path or HOST:PORT.
func (p Settings) lmtpServer(service, nexthop string) string {
	if list := Tables(nexthop); len(list) > 0 {
		nexthop = list[0]
	}
	if path, ok := strings.CutPrefix(nexthop, "unix:"); ok {
		if filepath.IsAbs(path) && p[service+"/unix/chroot"] != "y" {
			return path
		}
		return filepath.Join(p["queue_directory"], path)
	}
	nexthop = strings.Replace(strings.TrimPrefix(nexthop, "inet:"), "[ipv6:", "[", 1)
	host, port, err := net.SplitHostPort(nexthop)
	if err != nil {
		host, port = strings.Trim(nexthop, "[]"), p["lmtp_tcp_port"]
	}
	return net.JoinHostPort(host, port)
}

// ErrNoRecipient means that an LMTP server does not know an address.
var ErrNoRecipient = errors.New("the server has no such user")

// ProbeLMTP asks the server of a route whether it accepts a recipient. It sends no message.
func (p Settings) ProbeLMTP(ctx context.Context, server, address string) error {
	if strings.ContainsAny(address, "\r\n<> ") {
		return ErrNoRecipient
	}
	if !strings.Contains(address, "@") {
		address += "@" + p["myhostname"]
	}
	network, dialer := "tcp", net.Dialer{Deadline: time.Now().Add(5 * time.Second)}
	if filepath.IsAbs(server) {
		network = "unix"
	}
	conn, err := dialer.DialContext(ctx, network, server)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	if err := conn.SetDeadline(dialer.Deadline); err != nil {
		return err
	}
	text := textproto.NewConn(conn)
	for _, command := range []string{"LHLO " + p["myhostname"], "MAIL FROM:<>", "RCPT TO:<" + address + ">", "QUIT"} {
		switch _, reply, err := text.ReadResponse(2); {
		case strings.HasPrefix(reply, "5.1.1"):
			return ErrNoRecipient
		case strings.HasPrefix(reply, "5.2.2"), strings.HasPrefix(reply, "4.2.2"): // the user exists, and is over quota
		case err != nil:
			return err
		}
		if err := text.PrintfLine("%s", command); err != nil {
			return err
		}
	}
	return nil
}
