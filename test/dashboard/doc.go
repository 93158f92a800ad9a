// Package dashboard tests the web dashboard in headless Chromium, against a real cluster
// and a single-node store. The flag -screenshots DIR saves pictures of the pages.
package dashboard
