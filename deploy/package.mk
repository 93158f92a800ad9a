# Installation and packages. The main Makefile includes this file.

PREFIX ?= /usr/local
DESTDIR ?=

# The version of the package and of its program. Later commits sort later, and before the release.
VERSION ?= $(shell sed -n 's/^var release = "\(.*\)"/\1/p' cmd/internal/version/version.go | tr - '~')$(COMMIT_SUFFIX)
COMMIT_SUFFIX = $(shell TZ=UTC git log -1 --format=+%cd.g%h --date=format-local:%Y%m%d%H%M%S 2>/dev/null)
ARCH = $(shell go env GOARCH)
DIST ?= dist

NFPM_VERSION = v2.48.0
NFPM = $(shell go env GOPATH)/bin/nfpm-$(NFPM_VERSION)/nfpm

.PHONY: install uninstall deb rpm package-root

install: build
	PREFIX='$(PREFIX)' DESTDIR='$(DESTDIR)' deploy/install.sh install bin/pillarbox

uninstall:
	PREFIX='$(PREFIX)' DESTDIR='$(DESTDIR)' deploy/install.sh uninstall

$(NFPM):
	GOBIN=$(@D) go install github.com/goreleaser/nfpm/v2/cmd/nfpm@$(NFPM_VERSION)

# A package holds what `make install PREFIX=/usr` installs.
package-root:
	@[[ '$(VERSION)' =~ ^[0-9][A-Za-z0-9.+~-]*$$ ]] || { echo 'VERSION must start with a digit and contain only letters, digits and . + ~ -' >&2; exit 2; }
	rm -rf '$(DIST)/build'
	go build -buildvcs=false $(if $(TAGS),-tags $(TAGS)) -ldflags '-w -X pillarbox/cmd/internal/version.release=$(VERSION)' -o '$(DIST)/build/pillarbox' ./cmd/pillarbox
	PREFIX=/usr DESTDIR='$(DIST)/build/root' deploy/install.sh install '$(DIST)/build/pillarbox'
	cp deploy/package/* '$(DIST)/build'

deb: PACKAGE = pillarbox_$(VERSION)_$(ARCH).deb
rpm: PACKAGE = pillarbox-$(subst -,_,$(VERSION))-1.$(shell uname -m).rpm
deb rpm: package-root $(NFPM)
	cd '$(DIST)/build' && VERSION='$(VERSION)' ARCH=$(ARCH) RELEASE=$(if $(filter rpm,$@),1) \
		GLIBC=$$({ echo 2.17; grep -aoP '(?<=\x00GLIBC_)2\.[0-9]+' pillarbox || true; } | sort -V | tail -n 1) \
		RADOS=$(if $(findstring rados,$(TAGS)),librados2) \
		$(NFPM) package --packager $@ --target '../$(PACKAGE)'
