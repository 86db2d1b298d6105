//go:build linux

package testcluster

import (
	"context"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/testcluster/pages"
)

// docTimeout is how long one block of commands may take. It is a limit for broken ones, not an expectation.
const docTimeout = 2 * time.Minute

// TestDocs runs the commands of the documentation, page by page, each on a cluster of its own, and answers every question
// with yes.
func TestDocs(t *testing.T) {
	Require(t)
	t.Parallel()
	root, err := moduleRoot()
	if err != nil {
		t.Fatal(err)
	}
	names, err := pages.Names(root)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		blocks, err := pages.Read(root, name)
		if err != nil {
			t.Fatal(err)
		}
		if slices.ContainsFunc(blocks, runs) {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				follow(t, root, blocks)
			})
		}
	}
}

func runs(b pages.Block) bool {
	_, not := b.Notes["not run"]
	return b.Language == "sh" && !not && b.Notes[pages.Step] == ""
}

// follow does what a page says, in order, on three nodes. They form a cluster unless the page makes one.
func follow(t *testing.T, root string, blocks []pages.Block) {
	founds := func(b pages.Block) bool { return runs(b) && strings.Contains(b.Text, "isonomia agent --bootstrap") }
	if slices.ContainsFunc(blocks, func(b pages.Block) bool { return b.Notes["file"] != "" && strings.Contains(b.Text, `"image"`) }) {
		testkit.NeedOverlays(t)
	}
	c := New(t, 3)
	if !slices.ContainsFunc(blocks, founds) {
		c.Start()
		c.AwaitMembers(3)
	}
	hosts := map[string]netip.Addr{}
	for _, n := range c.Nodes() {
		hosts[n.Name] = n.Address()
	}
	c.SetHosts(hosts)
	dir := t.TempDir()
	if err := os.Symlink(filepath.Join(root, "examples"), filepath.Join(dir, "examples")); err != nil {
		t.Fatal(err)
	}
	for _, b := range blocks {
		if file, ok := b.Notes["file"]; ok {
			path := filepath.Join(dir, file)
			if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(path, []byte(b.Text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if !runs(b) {
			continue
		}
		for _, name := range strings.Fields(or(b.Notes["on"], "n1")) {
			if err := c.NodeNamed(name).followBlock(dir, b.Text); err != nil {
				t.Fatalf("%s, on %s: %v", b.Place(), name, err)
			}
		}
	}
}

func or(s, otherwise string) string {
	if s == "" {
		return otherwise
	}
	return s
}

// followBlock starts an agent, which goes on, or runs commands to their end.
func (n *Node) followBlock(dir, text string) error {
	if flags, ok := strings.CutPrefix(text, "isonomia agent "); ok {
		return n.followAgent(dir, strings.Fields(flags))
	}
	return n.typeIn(dir, text)
}

// followAgent starts the node's agent with these flags. A file that they name is one of the operator's, which the node does
// not see: it gets a copy.
func (n *Node) followAgent(dir string, flags []string) error {
	if n.everStarted() {
		n.AwaitExit(StopTimeout)
	}
	if i := slices.Index(flags, "--token-file"); i >= 0 {
		token, err := os.ReadFile(filepath.Join(dir, flags[i+1]))
		if err != nil {
			return err
		}
		if err := n.WriteEtc("token", string(token)); err != nil {
			return err
		}
		flags[i+1] = filepath.Join(etcDir, "token")
	}
	return n.startAgent(WithJoin(flags...))
}

// typeIn runs commands in a shell on a terminal, as an operator of the node who answers every question with yes.
func (n *Node) typeIn(dir, commands string) error {
	h, err := n.machine.running()
	if err != nil {
		return err
	}
	person, terminal, err := openTerminal()
	if err != nil {
		return err
	}
	defer person.Close()
	defer terminal.Close()
	if _, err := io.WriteString(person, strings.Repeat("y\n", 1+strings.Count(commands, "\n"))); err != nil {
		return err
	}
	var said boundedBuffer
	go func() { _, _ = io.Copy(&said, person) }() // ends with the terminal
	ctx, cancel := context.WithTimeout(n.c.t.Context(), docTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "/bin/bash", "-euxo", "pipefail", "-c", commands)
	cmd.Dir, cmd.Stdin, cmd.Stdout, cmd.Stderr = dir, terminal, terminal, terminal
	cmd.Env = append(agentEnv(), "TERM=dumb", "ISONOMIA_NODE="+n.Socket())
	cmd.Env[0] = "PATH=" + n.c.bin + ":" + strings.TrimPrefix(cmd.Env[0], "PATH=")
	if err := h.start(cmd, []space{spaceNet, spaceUTS}); err != nil {
		return err
	}
	if err := cmd.Wait(); err != nil {
		return fmt.Errorf("%w\n%s", err, said.String())
	}
	return nil
}

// openTerminal makes a pseudo-terminal: what a person would hold, and what a program is given.
func openTerminal() (person, terminal *os.File, err error) {
	if person, err = os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0); err != nil {
		return nil, nil, err
	}
	if err = unix.IoctlSetPointerInt(int(person.Fd()), unix.TIOCSPTLCK, 0); err == nil {
		var number int
		if number, err = unix.IoctlGetInt(int(person.Fd()), unix.TIOCGPTN); err == nil {
			terminal, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|unix.O_NOCTTY, 0)
		}
	}
	if err != nil {
		person.Close()
	}
	return person, terminal, err
}
