// Package assets holds the web page of the dashboard: its sources (TypeScript, Preact,
// uPlot) and, in dist, the bundle that `npm run build` makes of them and that goes into the
// binary.
//
// The bundle is committed, so that the binary builds without Node.js. `make bundle` renews it.
//
// The folder package has what the .deb and the tar hold beside the binary.
package assets

import (
	"embed"
	"io/fs"
)

//go:embed all:dist
var dist embed.FS

// FS returns the built bundle: index.html and assets/*.
func FS() fs.FS {
	sub, err := fs.Sub(dist, "dist")
	if err != nil {
		panic(err) // "dist" is a valid path, and that is all Sub checks
	}
	return sub
}

//go:embed package/*.service package/*.conf
var system embed.FS

// System returns a file that systemd reads, as the package installs it: server.service, mounting.service, sysusers.conf or
// tmpfiles.conf. Any other name panics.
func System(name string) string {
	text, err := system.ReadFile("package/" + name)
	if err != nil {
		panic(err)
	}
	return string(text)
}
