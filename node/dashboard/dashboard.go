// Package dashboard holds the files of the web dashboard. Browsers run them as they are, without a build step, and they
// use only the public API. DESIGN.md explains the code.
package dashboard

import (
	"embed"
	"io/fs"
)

//go:embed web
var embedded embed.FS

// Files holds the dashboard's static web files, with index.html at its root.
var Files, _ = fs.Sub(embedded, "web") // fs.Sub fails only for a malformed directory name
