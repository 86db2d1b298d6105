package dashboard

import (
	_ "embed"
	"encoding/base64"
	"errors"
	"io/fs"
	"strings"
)

var (
	//go:embed catalog/catalog.js
	catalogScript string
	//go:embed catalog/catalog.css
	catalogStyle string
)

// CatalogAssets are the script, styles and logo embedded in the HTML catalogue that "isonomia document" writes. They refer to no other file.
type CatalogAssets struct {
	Script, Style string
	Mark          string // URL of the logo
	Licenses      string // the licence texts of the libraries in Script and Style
}

// Catalog returns the catalogue's assets, with the dashboard's design tokens, font and layout library inside them.
func Catalog() (CatalogAssets, error) {
	var failed error
	read := func(name string) []byte {
		content, err := fs.ReadFile(Files, name)
		failed = errors.Join(failed, err)
		return content
	}
	dataURL := func(mediaType, name string) string {
		return "data:" + mediaType + ";base64," + base64.StdEncoding.EncodeToString(read(name))
	}
	assets := CatalogAssets{
		Script:   strings.Replace(catalogScript, "../web/third-party/dagre.js", dataURL("text/javascript", "third-party/dagre.js"), 1),
		Style:    strings.Replace(string(read("styles/base.css")), "../third-party/inter.woff2", dataURL("font/woff2", "third-party/inter.woff2"), 1) + catalogStyle,
		Mark:     dataURL("image/svg+xml", "mark.svg"),
		Licenses: string(read("third-party/LICENSES.txt")),
	}
	return assets, failed
}
