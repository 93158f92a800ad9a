// Package image tests block images on real loop devices. `make bench-image` compares
// them with a loop device on the local disk.
package image
