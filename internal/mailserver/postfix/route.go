package postfix

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/user"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// Delivery is the way in which Postfix disposes of a message.
type Delivery int

// The kinds of delivery.
const (
	Rejected  Delivery = iota // Postfix has no such recipient
	Forwarded                 // an alias or a transport sends the mail elsewhere, or refuses it on purpose
	Deferred                  // the mail stays in the queue
	Maildir
	Mbox
	LMTP
	DovecotLDA
	Command // another program, which chooses the mailbox
)

// Route says where the mail for one address goes.
type Route struct {
	Delivery Delivery
	// Target is a mailbox, an LMTP server's socket path or HOST:PORT, or the setting that names a command.
	Target   string
	Reason   string // for Rejected and Deferred
	UID, GID string // for Maildir and Mbox
}

// recipient is an address. The domain is empty for a system user.
type recipient struct{ address, user, domain string }

// Route repeats the lookups that Postfix makes for an address, or for the name of a system user.
// It ignores content filters, access restrictions and .forward files.
func (p Settings) Route(ctx context.Context, address string) (Route, error) {
	route, err := p.routeExact(ctx, address)
	name, _, _ := strings.Cut(address, "@")
	if extension := strings.IndexAny(name, p["recipient_delimiter"]); extension > 0 && err == nil && route.Delivery == Rejected {
		return p.routeExact(ctx, name[:extension]+address[len(name):])
	}
	return route, err
}

func (p Settings) routeExact(ctx context.Context, address string) (Route, error) {
	to := recipient{address: address}
	to.user, to.domain, _ = strings.Cut(address, "@")
	if aliased, err := p.isAlias(ctx, "virtual_alias_maps", address, "@"+to.domain); aliased || err != nil {
		return Route{Delivery: Forwarded}, err
	}
	class, err := p.classOf(ctx, to.domain)
	switch {
	case err != nil:
		return Route{}, err
	case class.domains == "":
		return Route{Reason: to.domain + " is not in virtual_mailbox_domains"}, nil
	case class.transport == "":
		return Route{Reason: to.domain + " is in " + class.domains}, nil
	case p[class.recipients] != "":
		if entry, err := lookup(ctx, p[class.recipients], address, "@"+to.domain); entry == "" {
			return Route{Reason: "it is not in " + class.recipients}, err
		}
	}
	override, err := lookup(ctx, p["transport_maps"], transportKeys(to)...)
	if err != nil {
		return Route{}, err
	}
	service, nexthop, _ := strings.Cut(p[class.transport], ":")
	if other, hop, _ := strings.Cut(override, ":"); other+hop != "" {
		service, nexthop = cmp.Or(other, service), hop
	}
	if p.agentOf(service) == "local" && !p.defers(service) {
		return p.routeLocal(ctx, to)
	}
	return p.routeThrough(ctx, to, service, nexthop)
}

// isAlias reports whether the tables of a parameter replace the first key by other addresses.
func (p Settings) isAlias(ctx context.Context, parameter string, keys ...string) (bool, error) {
	result, err := lookup(ctx, p[parameter], keys...)
	return result != "" && !slices.ContainsFunc(Tables(result), func(to string) bool { return strings.EqualFold(to, keys[0]) }), err
}

// addressClass holds the names of the parameters for one kind of domain.
type addressClass struct{ domains, transport, recipients string }

// addressClasses are in the order of trivial-rewrite(8).
var addressClasses = []addressClass{
	{"mydestination", "local_transport", ""},
	{"virtual_alias_domains", "", ""},
	{"virtual_mailbox_domains", "virtual_transport", "virtual_mailbox_maps"},
	{"relay_domains", "relay_transport", "relay_recipient_maps"},
}

// Receives reports whether Postfix is responsible for the domain of an address.
func (p Settings) Receives(ctx context.Context, address string) (bool, error) {
	_, domain, _ := strings.Cut(address, "@")
	class, err := p.classOf(ctx, domain)
	return class.domains != "", err
}

func (p Settings) classOf(ctx context.Context, domain string) (addressClass, error) {
	if domain == "" {
		return addressClasses[0], nil
	}
	for _, class := range addressClasses {
		if listed, err := p.listsDomain(ctx, class.domains, domain); listed || err != nil {
			return class, err
		}
	}
	return addressClass{}, nil
}

// transportKeys follows the search order of transport(5).
func transportKeys(to recipient) []string {
	if to.domain == "" {
		return nil
	}
	keys := []string{to.address, to.domain}
	for i, c := range to.domain {
		if c == '.' {
			keys = append(keys, to.domain[i:])
		}
	}
	return append(keys, "*")
}

// agentOf returns the program of a service in master.cf, or "".
func (p Settings) agentOf(service string) string {
	agent, _, _ := strings.Cut(p[service+"/unix/command"], " ")
	return agent
}

func (p Settings) defers(service string) bool {
	return slices.Contains(Tables(p["defer_transports"]), service)
}

func (p Settings) routeThrough(ctx context.Context, to recipient, service, nexthop string) (Route, error) {
	if p.defers(service) {
		return Route{Delivery: Deferred, Reason: service + " is in defer_transports"}, nil
	}
	switch p.agentOf(service) {
	case "":
		return Route{Delivery: Deferred, Reason: "master.cf has no service " + service}, nil
	case "virtual":
		return p.routeVirtual(ctx, to, service)
	case "lmtp":
		return Route{Delivery: LMTP, Target: p.lmtpServer(service, cmp.Or(nexthop, to.domain))}, nil
	case "pipe":
		return commandRoute(p[service+"/unix/command"], "the service "+service), nil
	}
	return Route{Delivery: Forwarded}, nil
}

func (p Settings) routeVirtual(ctx context.Context, to recipient, service string) (Route, error) {
	get := func(name string) string { return cmp.Or(p[service+"/unix/"+name], p[name]) }
	var results []string
	for _, name := range []string{"virtual_mailbox_maps", "virtual_uid_maps", "virtual_gid_maps"} {
		result, err := lookup(ctx, get(name), to.address, "@"+to.domain)
		if result == "" {
			return Route{Reason: "it is not in " + name}, err
		}
		results = append(results, result)
	}
	if get("virtual_mailbox_base") == "" {
		return Route{Delivery: Deferred, Reason: "virtual_mailbox_base is empty"}, nil
	}
	return fileRoute(get("virtual_mailbox_base")+"/"+results[0], results[1], results[2]), nil
}

// routeLocal follows the order of precedence in local(8).
func (p Settings) routeLocal(ctx context.Context, to recipient) (Route, error) {
	// The default alias_maps has a NIS table, which fails on most hosts. Only a match counts.
	if aliased, _ := p.isAlias(ctx, "alias_maps", to.user); aliased {
		return Route{Delivery: Forwarded}, nil
	}
	transport, transportErr := lookup(ctx, p["mailbox_transport_maps"], to.user)
	command, commandErr := lookup(ctx, p["mailbox_command_maps"], to.user)
	transport, command = cmp.Or(transport, p["mailbox_transport"]), cmp.Or(command, p["mailbox_command"])
	account, err := user.Lookup(to.user)
	if _, unknown := errors.AsType[user.UnknownUserError](err); unknown {
		transport, err = cmp.Or(transport, p["fallback_transport"]), nil
	}
	switch err := errors.Join(err, transportErr, commandErr); {
	case err != nil:
		return Route{}, err
	case transport != "":
		service, nexthop, _ := strings.Cut(transport, ":")
		return p.routeThrough(ctx, to, service, nexthop)
	case account == nil:
		return Route{Reason: fmt.Sprintf("its domain is local (see mydestination), and %s is no system user", to.user)}, nil
	case command != "":
		return commandRoute(command, "mailbox_command"), nil
	case p["home_mailbox"] != "":
		return fileRoute(account.HomeDir+"/"+p["home_mailbox"], account.Uid, account.Gid), nil
	case strings.HasSuffix(p["mail_spool_directory"], "/"):
		return fileRoute(p["mail_spool_directory"]+to.user+"/", account.Uid, account.Gid), nil
	}
	return fileRoute(p["mail_spool_directory"]+"/"+to.user, account.Uid, account.Gid), nil
}

func fileRoute(path, uid, gid string) Route {
	route := Route{Delivery: Mbox, Target: filepath.Clean(path), UID: uid, GID: gid}
	if strings.HasSuffix(path, "/") {
		route.Delivery = Maildir
	}
	return route
}

var dovecotLDA = regexp.MustCompile(`\b(dovecot-lda|dovecot/deliver)\b`)

// commandRoute omits the command line, which may hold a password.
func commandRoute(command, setting string) Route {
	if dovecotLDA.MatchString(command) {
		return Route{Delivery: DovecotLDA, Target: setting}
	}
	return Route{Delivery: Command, Target: setting}
}
