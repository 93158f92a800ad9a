// Package install tests `make install` and the packages. Tests that install into
// system directories do so in a private copy of this machine's root file system.
package install
