// Package disnix converts a Disnix manifest to a model, and Dysnomia snapshots to archives that the cluster can import.
package disnix

import (
	"bytes"
	"cmp"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
)

// MaxManifest is the maximum size of a Disnix manifest, in bytes.
const MaxManifest = 16 << 20

const (
	maxXMLElements = 500_000
	maxXMLDepth    = 32
)

// xmlElement is an XML element of a Disnix manifest. It records whether it was read, so that the report can list the unconverted elements.
type xmlElement struct {
	tag      string
	attrs    []xml.Attr
	line     int
	chars    []byte
	parent   *xmlElement
	children []*xmlElement
	read     bool
}

// parseManifest returns a manifest's root element. It reads the text as UTF-8, whatever encoding the XML declares.
func parseManifest(text []byte) (*xmlElement, error) {
	d := xml.NewDecoder(bytes.NewReader(text))
	d.CharsetReader = func(_ string, r io.Reader) (io.Reader, error) { return r, nil }
	open := []*xmlElement{{}}
	for count := 0; ; {
		token, err := d.Token()
		if errors.Is(err, io.EOF) {
			return manifestRoot(open[0])
		} else if err != nil {
			return nil, err
		}
		last := open[len(open)-1]
		switch t := token.(type) {
		case xml.StartElement:
			e := &xmlElement{tag: t.Name.Local, attrs: t.Attr, parent: last}
			e.line, _ = d.InputPos()
			if count++; count > maxXMLElements || len(open) > maxXMLDepth {
				return nil, e.errorf("the XML has more than %d elements, or elements nested more than %d deep", maxXMLElements, maxXMLDepth)
			}
			last.children, open = append(last.children, e), append(open, e)
		case xml.EndElement:
			open = open[:len(open)-1]
		case xml.CharData:
			last.chars = append(last.chars, t...)
		}
	}
}

func manifestRoot(document *xmlElement) (*xmlElement, error) {
	if len(document.children) != 1 || document.children[0].tag != "manifest" {
		return nil, errors.New("the file is not a manifest of Disnix: it must have exactly one <manifest> element")
	}
	root := document.children[0]
	if version := cmp.Or(root.attr("version"), "1"); version != "2" {
		return nil, root.errorf("the manifest has version %q, and only version 2 is read: generate it with a newer Disnix", version)
	}
	return root, nil
}

func (e *xmlElement) errorf(format string, args ...any) error {
	return fmt.Errorf("line %d, %s: %s", e.line, e.path(), fmt.Sprintf(format, args...))
}

// path returns the element's path for messages. A line number is not enough, because Disnix writes a whole manifest on one line.
func (e *xmlElement) path() string {
	if e.parent == nil {
		return ""
	}
	return fmt.Sprintf("%s/%.64s", e.parent.path(), e.nixAttributeName())
}

func (e *xmlElement) attr(name string) string {
	if i := slices.IndexFunc(e.attrs, func(a xml.Attr) bool { return a.Name.Local == name }); i >= 0 {
		return e.attrs[i].Value
	}
	return ""
}

// nixAttributeName returns the element's name in the Nix attribute set that contains it.
func (e *xmlElement) nixAttributeName() string { return cmp.Or(e.attr("name"), e.tag) }

// child returns the first child with a tag, or an empty element.
func (e *xmlElement) child(tag string) *xmlElement {
	for _, c := range e.children {
		if c.tag == tag {
			c.read = true
			return c
		}
	}
	return &xmlElement{}
}

func (e *xmlElement) childText(tag string) string {
	return strings.TrimSpace(string(e.child(tag).chars))
}

func (e *xmlElement) readAllChildren() []*xmlElement {
	for _, c := range e.children {
		c.read = true
	}
	return e.children
}

// flattenAttributeSet flattens a Nix attribute set as Dysnomia does for a module's environment, joining lists with separator. Nested sets are left unread.
func (e *xmlElement) flattenAttributeSet(separator string) map[string]string {
	out := map[string]string{}
	for _, c := range e.children {
		if _, twice := out[c.nixAttributeName()]; !twice && c.attr("type") != "attrs" {
			out[c.nixAttributeName()], c.read = c.flattenToString(separator), true
		}
	}
	return out
}

func (e *xmlElement) flattenToString(separator string) string {
	switch e.attr("type") {
	case "list":
		var parts []string
		for _, c := range e.readAllChildren() {
			parts = append(parts, c.flattenToString(separator))
		}
		return strings.Join(parts, separator)
	case "bool":
		if strings.TrimSpace(string(e.chars)) == "true" {
			return "1"
		}
		return ""
	}
	return string(e.chars)
}

func (e *xmlElement) unreadElements() (out []*xmlElement) {
	for _, c := range e.children {
		if c.read {
			out = append(out, c.unreadElements()...)
		} else {
			out = append(out, c)
		}
	}
	return out
}
