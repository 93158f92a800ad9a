package setup

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"pillarbox/mon"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
)

func hostOf(addr string) string {
	host, _, _ := net.SplitHostPort(addr)
	return host
}

func portOf(addr string) string {
	_, port, _ := net.SplitHostPort(addr)
	return port
}

func withPort(host string, port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }

// address returns the name or IP address at which other machines reach this one.
func (h *host) address(ctx context.Context, cm *objstore.Map) (string, error) {
	known := confOf(h.monDir()).Addr
	for _, d := range h.disks() {
		if o := d.in(cm); o != nil {
			known = cmp.Or(known, o.Addr)
		}
	}
	if known != "" {
		return hostOf(known), nil
	}
	own, err := ownAddresses()
	if err != nil {
		return "", err
	}
	named, _ := net.DefaultResolver.LookupHost(ctx, h.name) // an IP address will do
	if slices.ContainsFunc(named, func(ip string) bool { return len(own) == 0 || slices.Contains(own, ip) }) {
		return h.name, nil
	}
	for _, m := range cm.Mons {
		if conn, err := new(net.Dialer).DialContext(ctx, "udp", m.Addr); err == nil { // selects a route, and sends nothing
			return hostOf(conn.LocalAddr().String()), conn.Close()
		}
	}
	if len(own) != 1 {
		return "", fault.Usage.Errorf("the name %s does not resolve to one of this host's addresses %v; choose one with --addr", h.name, own)
	}
	return own[0], nil
}

// daemonAddress returns the address of the host's monitor or else of its last OSD, or "".
func (h *host) daemonAddress() string {
	addr := confOf(h.monDir()).Addr
	for _, d := range slices.Backward(h.disks()) {
		addr = cmp.Or(addr, confOf(d.dir).Addr)
	}
	return hostOf(addr)
}

// isGone reports whether addr is an IP address that this host does not have.
func isGone(addr string) bool {
	ip := net.ParseIP(addr)
	own, err := ownAddresses()
	return err == nil && ip.IsGlobalUnicast() && !slices.Contains(own, ip.String())
}

func ownAddresses() (list []string, _ error) {
	all, err := net.InterfaceAddrs()
	for _, a := range all {
		if n, ok := a.(*net.IPNet); ok && n.IP.IsGlobalUnicast() {
			list = append(list, n.IP.String())
		}
	}
	return list, err
}

// checkOwnAddress refuses an address that does not lead to this host. In errors, option precedes it.
func checkOwnAddress(ctx context.Context, option, addr string) error {
	ips, err := net.DefaultResolver.LookupIP(ctx, "ip", addr)
	if err != nil {
		return fault.Usage.Errorf("%s%q: must be a name or IP address of this host, without a port: %w", option, addr, err)
	}
	own, err := ownAddresses()
	if err == nil && !slices.ContainsFunc(ips, func(ip net.IP) bool { return ip.IsLoopback() || slices.Contains(own, ip.String()) }) {
		return fault.Usage.Errorf("%s%s is not one of this host's addresses %v", option, addr, own)
	}
	return err
}

// whileListening checks that the ports of addrs are free, and keeps them open during fn.
func whileListening(addrs []string, fn func() error) error {
	for _, addr := range addrs {
		l, err := net.Listen("tcp", mon.BindAddr(addr))
		if err != nil {
			return fmt.Errorf("%w; 'ss -tlnp' shows the program that uses a port", err)
		}
		defer func() { _ = l.Close() }()
	}
	return fn()
}

func accepts(ctx context.Context, addr string) bool {
	conn, err := (&net.Dialer{Timeout: 3 * time.Second}).DialContext(ctx, "tcp", addr)
	return err == nil && conn.Close() == nil
}

// listening returns the addresses that accept a connection.
func listening(ctx context.Context, addrs []string) []string {
	open := make([]string, len(addrs))
	var dials sync.WaitGroup
	for i, addr := range addrs {
		dials.Go(func() {
			if accepts(ctx, addr) {
				open[i] = addr
			}
		})
	}
	dials.Wait()
	return slices.DeleteFunc(open, func(addr string) bool { return addr == "" })
}
