package cli

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/term"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	topRefreshInterval    = 2 * time.Second
	defaultTerminalHeight = 24 // the number of lines to assume if the terminal's height is unknown

	// Escape sequences. enterScreen switches to the alternate screen, hides the cursor and disables line wrapping; leaveScreen undoes that.
	enterScreen, leaveScreen = "\x1b[?1049h\x1b[?25l\x1b[?7l", "\x1b[?7h\x1b[?25h\x1b[?1049l"
	cursorHome, eraseLine    = "\x1b[H", "\x1b[2K"
	eraseBelow               = "\x1b[J"
	quitKeys                 = "q\x03\x04" // the keys that quit: q, Ctrl-C and Ctrl-D
)

// topUsageReport is the latest usage report from the node, with a warning if it may be out of date.
type topUsageReport struct {
	usage   api.Usage
	warning string
}

// showLiveTop redraws top's view until the user quits. It keeps running while the node does not answer.
func (c *console) showLiveTop(ctx context.Context, client *api.Client, view topView, first api.Usage) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	keys, answers := make(chan byte), make(chan topUsageReport)
	if before, err := term.MakeRaw(int(os.Stdin.Fd())); err == nil {
		defer func() { _ = term.Restore(int(os.Stdin.Fd()), before) }()
		go c.readKeys(ctx, keys)
	}
	fmt.Fprint(c.screen, enterScreen)
	defer fmt.Fprint(c.screen, leaveScreen)
	last := topUsageReport{usage: first}
	go pollUsage(ctx, client, view.system, last, answers)
	for {
		if err := c.drawTop(view, last); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case last = <-answers:
		case key := <-keys:
			if strings.IndexByte(quitKeys, key) >= 0 {
				return nil
			}
			if i := slices.IndexFunc(topSortOrders, func(order string) bool { return order[0] == key }); i >= 0 {
				view.order = topSortOrders[i]
			}
		}
	}
}

// readKeys sends key presses to keys. A blocked read cannot be interrupted, which is fine because the process exits soon after ctx ends.
func (c *console) readKeys(ctx context.Context, keys chan<- byte) {
	for key, err := c.in.ReadByte(); err == nil; key, err = c.in.ReadByte() {
		select {
		case keys <- key:
		case <-ctx.Done():
			return
		}
	}
}

func pollUsage(ctx context.Context, client *api.Client, system string, last topUsageReport, answers chan<- topUsageReport) {
	for ctx.Err() == nil {
		wait.For(ctx, topRefreshInterval)
		u, err := client.Usage(ctx, system)
		switch _, stale := client.Stale(); {
		case err != nil:
			last.warning = "not up to date: " + oneLine(err.Error())
		case stale:
			last = topUsageReport{u, "no leader answers"}
		default:
			last = topUsageReport{usage: u}
		}
		select {
		case answers <- last:
		case <-ctx.Done():
		}
	}
}

func (c *console) drawTop(view topView, a topUsageReport) error {
	p, height := c.paint(), defaultTerminalHeight
	if f, ok := c.screen.(*os.File); ok {
		if _, lines, err := term.GetSize(int(f.Fd())); err == nil && lines > 0 {
			height = lines
		}
	}
	title := a.usage.At.Local().Format(time.TimeOnly) + "  by " + view.order + p.dim("   [c]pu [m]emory [t]raffic [r]estarts [n]ame [q]uit")
	frame := title + "\n" + p.yellow(a.warning) + "\n" + view.render(a.usage, p, height-3)
	_, err := fmt.Fprint(c.screen, cursorHome+eraseLine+strings.ReplaceAll(tame(frame), "\n", "\r\n"+eraseLine)+eraseBelow)
	return err
}
