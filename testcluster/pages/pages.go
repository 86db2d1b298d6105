// Package pages reads the code blocks of the documentation, for tests that run them.
//
// An HTML comment before a block gives the test instructions, and is invisible to readers:
//
//	<!-- on: n2 n3 -->               the commands run on these nodes; default n1
//	<!-- file: shop/services.hcl --> the block is the content of this file
//	<!-- not run: REASON -->         the commands cannot run in a test
//	<!-- step: NAME -->              the page has a test of its own, which follows the block under this name
//	<!-- not a model -->             the block is HCL, but not a model
package pages

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// Step is the note of a block that its page's own test follows.
const Step = "step"

// Block is a fenced code block.
type Block struct {
	Page, Language, Text string
	Line                 int               // in its page, of the text's first line
	Notes                map[string]string // from comments before it
}

// Place returns the position of the block, FILE:LINE.
func (b Block) Place() string { return fmt.Sprintf("%s:%d", b.Page, b.Line) }

// Names returns the pages of the documentation below the module's directory.
func Names(root string) ([]string, error) {
	var names []string
	for _, pattern := range []string{"README.md", "docs/*/*.md", "examples/*/README.md"} {
		found, err := filepath.Glob(filepath.Join(root, pattern))
		if err != nil {
			return nil, err
		}
		for _, f := range found {
			names = append(names, strings.TrimPrefix(f, root+"/"))
		}
	}
	if len(names) < 3 {
		return nil, fmt.Errorf("%d pages in %s", len(names), root)
	}
	return names, nil
}

// Read returns the blocks of a page, in order. An indented command is an error: nobody would run it.
func Read(root, page string) ([]Block, error) {
	text, err := os.ReadFile(filepath.Join(root, page))
	if err != nil {
		return nil, err
	}
	var blocks []Block
	var open *Block
	notes := map[string]string{}
	for i, line := range strings.Split(string(text), "\n") {
		fence, isFence := strings.CutPrefix(line, "```")
		comment, isComment := strings.CutPrefix(line, "<!-- ")
		switch {
		case open != nil && isFence:
			blocks, open, notes = append(blocks, *open), nil, map[string]string{}
		case open != nil:
			open.Text += line + "\n"
		case isFence:
			open = &Block{Page: page, Language: fence, Line: i + 2, Notes: notes}
		case isComment:
			name, value, _ := strings.Cut(strings.TrimSuffix(comment, " -->"), ": ")
			notes[name] = value
		case strings.HasPrefix(line, "    isonomia "):
			return nil, fmt.Errorf("%s:%d: put commands between ```sh and ```", page, i+1)
		}
	}
	if open != nil {
		return nil, fmt.Errorf("%s: the block is not closed", open.Place())
	}
	return blocks, nil
}
