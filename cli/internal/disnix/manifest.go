// Package disnix converts a manifest of Disnix to a model, and snapshots of Dysnomia to archives that the cluster imports.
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

// MaxManifest bounds a manifest, in bytes.
const MaxManifest = 16 << 20

const (
	maxElements = 500_000
	maxDepth    = 32
)

// element is an element of a manifest. It remembers whether it was read, so that the report can name the others.
type element struct {
	tag      string
	attrs    []xml.Attr
	line     int
	chars    []byte
	parent   *element
	children []*element
	read     bool
}

// parse returns the root of a manifest whose text is UTF-8, whatever it declares.
func parse(text []byte) (*element, error) {
	d := xml.NewDecoder(bytes.NewReader(text))
	d.CharsetReader = func(_ string, r io.Reader) (io.Reader, error) { return r, nil }
	open := []*element{{}}
	for count := 0; ; {
		token, err := d.Token()
		if errors.Is(err, io.EOF) {
			return rootOf(open[0])
		} else if err != nil {
			return nil, err
		}
		last := open[len(open)-1]
		switch t := token.(type) {
		case xml.StartElement:
			e := &element{tag: t.Name.Local, attrs: t.Attr, parent: last}
			e.line, _ = d.InputPos()
			if count++; count > maxElements || len(open) > maxDepth {
				return nil, e.errorf("the XML has more than %d elements, or elements nested more than %d deep", maxElements, maxDepth)
			}
			last.children, open = append(last.children, e), append(open, e)
		case xml.EndElement:
			open = open[:len(open)-1]
		case xml.CharData:
			last.chars = append(last.chars, t...)
		}
	}
}

func rootOf(document *element) (*element, error) {
	if len(document.children) != 1 || document.children[0].tag != "manifest" {
		return nil, errors.New("the file is not a manifest of Disnix: it must have exactly one <manifest> element")
	}
	root := document.children[0]
	if version := cmp.Or(root.attr("version"), "1"); version != "2" {
		return nil, root.errorf("the manifest has version %q, and only version 2 is read: generate it with a newer Disnix", version)
	}
	return root, nil
}

func (e *element) errorf(format string, args ...any) error {
	return fmt.Errorf("line %d, %s: %s", e.line, e.path(), fmt.Sprintf(format, args...))
}

// path says where an element is: Disnix writes a whole manifest on one line.
func (e *element) path() string {
	if e.parent == nil {
		return ""
	}
	return fmt.Sprintf("%s/%.64s", e.parent.path(), e.key())
}

func (e *element) attr(name string) string {
	if i := slices.IndexFunc(e.attrs, func(a xml.Attr) bool { return a.Name.Local == name }); i >= 0 {
		return e.attrs[i].Value
	}
	return ""
}

// key returns the element's name in its attribute set.
func (e *element) key() string { return cmp.Or(e.attr("name"), e.tag) }

// child returns the first child with a tag, or an empty element.
func (e *element) child(tag string) *element {
	for _, c := range e.children {
		if c.tag == tag {
			c.read = true
			return c
		}
	}
	return &element{}
}

func (e *element) text(tag string) string { return strings.TrimSpace(string(e.child(tag).chars)) }

func (e *element) all() []*element {
	for _, c := range e.children {
		c.read = true
	}
	return e.children
}

// values returns an attribute set as a module of Dysnomia finds it in its environment, with separator between the
// elements of a list. Nested sets stay unread.
func (e *element) values(separator string) map[string]string {
	out := map[string]string{}
	for _, c := range e.children {
		if _, twice := out[c.key()]; !twice && c.attr("type") != "attrs" {
			out[c.key()], c.read = c.value(separator), true
		}
	}
	return out
}

func (e *element) value(separator string) string {
	switch e.attr("type") {
	case "list":
		var parts []string
		for _, c := range e.all() {
			parts = append(parts, c.value(separator))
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

// unread returns the topmost elements below e that were not read.
func (e *element) unread() (out []*element) {
	for _, c := range e.children {
		if c.read {
			out = append(out, c.unread()...)
		} else {
			out = append(out, c)
		}
	}
	return out
}
