package cli

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"golang.org/x/term"

	"github.com/isonomia-mesh/isonomia/cli/progress"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/api/message/label"
	"github.com/isonomia-mesh/isonomia/node/client"
	"github.com/isonomia-mesh/isonomia/node/locate"
)

const plainWidth = 80 // columns, if the terminal's width is unknown

// console holds a command's standard streams and environment, and the properties of its terminal.
type console struct {
	in       *bufio.Reader // shared by all prompts, so that typed-ahead input is not lost
	out, err io.Writer
	screen   io.Writer // unfiltered stdout, for progress bars
	getenv   func(string) string
	now      func() time.Time

	live     bool // stdout is a terminal that can move its cursor: show bars, fold to its width
	canAsk   bool // stdin and stderr are terminals
	colorOut bool
	colorErr bool
	width    int // columns of the terminal

	reservesOut bool // stdout is only for the output of a remote command

	announcedSkips []string // Plan.SkippedSnapshots of the plan that was shown last

	node    string // --node
	context string // --context
	json    bool   // --json
	system  string // that the command works on, for hints; "" if they need not name one

	chosenSystem    fmt.Stringer // the value of --system; nil unless the command works on one system
	otherSystemHere bool         // the model in the current directory is not that of the default system
	commands        []string     // the names that hints give their --context

	compose composeState
	labels  label.Set // of the system, once the command has asked for its status or loaded its model

	connected *client.Client // nil until connect
	clients   []*api.Client  // all that client has returned

	dir        string        // in tests: stands for the current directory
	impatience time.Duration // in tests: upper limit for every retry timeout; 0 means none
}

func newConsole(stdin io.Reader, stdout, stderr io.Writer, getenv func(string) string) *console {
	c := &console{in: bufio.NewReader(stdin), out: stdout, err: stderr, screen: stdout, getenv: getenv, now: time.Now, width: plainWidth}
	var cols int
	cols, c.live = terminal(stdout)
	if c.live && cols > 0 {
		c.width = cols
	}
	_, errIsTerminal := terminal(stderr)
	_, inIsTerminal := terminal(stdin)
	c.canAsk = inIsTerminal && errIsTerminal
	if c.live {
		c.out = tamed{stdout}
	}
	if errIsTerminal {
		c.err = tamed{stderr}
	}
	dumb := getenv("TERM") == "dumb"
	c.live = c.live && !dumb
	color := getenv("NO_COLOR") == "" && !dumb
	c.colorOut, c.colorErr = c.live && color, errIsTerminal && color
	return c
}

// terminal reports whether f is a terminal, and returns its number of columns (0 if unknown).
func terminal(f any) (cols int, ok bool) {
	file, isFile := f.(*os.File)
	if !isFile || !term.IsTerminal(int(file.Fd())) {
		return 0, false
	}
	cols, _, _ = term.GetSize(int(file.Fd()))
	return cols, true
}

// wrapWidth returns the width at which to wrap lines, or 0 (no wrapping) if stdout is not a terminal.
func (c *console) wrapWidth() int {
	if !c.live {
		return 0
	}
	return c.width
}

// paint returns the painter for stdout.
func (c *console) paint() painter { return painter{c.colorOut} }

// talk returns the writer for messages to people: stdout, or stderr when stdout carries JSON.
func (c *console) talk() io.Writer {
	if c.json || c.reservesOut {
		return c.err
	}
	return c.out
}

// display returns the progress display that suits stdout.
func (c *console) display() progress.Display {
	if c.live && !c.json && !c.reservesOut {
		return progress.Bars(c.screen, c.width)
	}
	return progress.Lines(c.talk(), 2*time.Second)
}

// sayf writes one line for people.
func (c *console) sayf(format string, args ...any) {
	fmt.Fprintln(c.talk(), c.prepare(fmt.Sprintf(format, args...)))
}

// warn writes a warning to stderr. Under --json it does nothing, because the answer contains the warning.
func (c *console) warn(text string) {
	if text != "" && !c.json {
		fmt.Fprintf(c.err, "%s %s\n", painter{c.colorErr}.yellow("warning:"), cleanText(c.prepare(text)))
	}
}

// note tells of something that the answer does not. It writes to stderr, also under --json.
func (c *console) note(text string) {
	if text != "" {
		fmt.Fprintf(c.err, "%s %s\n", painter{c.colorErr}.yellow("note:"), cleanText(c.prepare(text)))
	}
}

// printJSON writes v as indented JSON.
func (c *console) printJSON(v any) error {
	enc := json.NewEncoder(c.out)
	enc.SetIndent("", "  ")
	return enc.Encode(v)
}

// printJSONOrText prints v under --json, and otherwise text.
func (c *console) printJSONOrText(v any, text string) error {
	if c.json {
		return c.printJSON(v)
	}
	_, err := fmt.Fprint(c.out, text)
	return err
}

// printJSONOrSayf prints v under --json, and otherwise says a sentence.
func (c *console) printJSONOrSayf(v any, format string, args ...any) error {
	if c.json {
		return c.printJSON(v)
	}
	c.sayf(format, args...)
	return nil
}

// printList is printJSON for a list, which is never null.
func printList[T any](c *console, list []T) error {
	if list == nil {
		list = []T{}
	}
	return c.printJSON(list)
}

// printListOrText is printJSONOrText for a list.
func printListOrText[T any](c *console, list []T, text string) error {
	return c.printJSONOrText(append([]T{}, list...), text)
}

// printLine writes v as one line of JSON, the format of streams.
func (c *console) printLine(v any) error { return json.NewEncoder(c.out).Encode(v) }

// needsYes returns a usage error if a command would have to ask and cannot. Commands call it before they begin any work.
func (c *console) needsYes(yes bool, command string) error {
	if yes || !c.cannotAsk() {
		return nil
	}
	return usagef("add --yes to go ahead without being asked for confirmation", "%s asks for confirmation before it changes anything, and there is no terminal to ask on", command)
}

// cannotAsk reports whether there is nobody to answer a question.
func (c *console) cannotAsk() bool { return !c.canAsk || c.json }

// confirm prints a question on stderr, and returns nil if the answer is y or yes. Any other answer, or the end of input, is
// an error with api.CodeAborted. Without a terminal, or under --json, it returns a usage error.
func (c *console) confirm(ctx context.Context, question string) error {
	if c.cannotAsk() {
		return usagef("add --yes to go ahead without being asked for confirmation", "cannot ask for confirmation: %q needs a terminal", question)
	}
	fmt.Fprintf(c.err, "%s [y/N] ", c.prefixClusterAndSystem(c.prepare(question)))
	answer := make(chan string, 1)
	go func() { // a read of a terminal cannot be interrupted; the process ends soon after ctx does
		line, _ := c.in.ReadString('\n')
		answer <- strings.ToLower(strings.TrimSpace(line))
	}()
	select {
	case <-ctx.Done():
		fmt.Fprintln(c.err)
		return ctx.Err()
	case line := <-answer:
		if line == "y" || line == "yes" {
			return nil
		}
		return &api.Error{Code: api.CodeAborted, Message: "nothing was changed: you did not confirm"}
	}
}

// client returns the client for the node or context that the flags, the environment or the default name.
func (c *console) client() (*api.Client, error) {
	if err := c.connect(); err != nil {
		return nil, err
	}
	return c.connected.API, nil
}

func (c *console) clientConfig() client.Config {
	return client.Config{Node: c.node, Context: c.context, Getenv: c.getenv}.Resolved()
}

// connect gives a command one client, so that all its requests go to one cluster and manager.
func (c *console) connect() (err error) {
	if c.connected != nil {
		return nil
	}
	if c.connected, err = client.Connect(c.clientConfig()); err != nil {
		return err
	}
	c.connected.Progress.Note = c.note
	c.track(c.connected.API)
	return nil
}

func (c *console) track(client *api.Client) *api.Client {
	c.clients = append(c.clients, client)
	return client
}

// endUploads lets gc have what the command sent and did not deploy, also after Ctrl-C.
func (c *console) endUploads(ctx context.Context) {
	for _, client := range c.clients {
		_ = client.EndUpload(context.WithoutCancel(ctx)) // otherwise the node ends it after a time
	}
}

const socketName = locate.SocketName

// askOrWarn is for a command that scripts run without --yes: a person is asked, and a script is warned.
func (c *console) askOrWarn(ctx context.Context, yes bool, warning, question string) error {
	fmt.Fprint(c.err, renderWarnings([]string{warning}, painter{c.colorErr}, c.wrapWidth()))
	if yes || !c.canAsk || c.json {
		return nil
	}
	return c.confirm(ctx, question)
}
