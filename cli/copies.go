package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func locationOfCopy(x api.DataCopy) string { return cmp.Or(x.Node, "remote "+x.Remote) }

func describeDataCopyAge(x api.DataCopy, now time.Time) string {
	switch {
	case x.Current:
		return "current"
	case x.At.IsZero():
		return "of unknown age"
	}
	return ago(now, x.At) + " old"
}

func dataCopyName(x api.DataCopy) string {
	switch {
	case x.Kind == api.CopyLive:
		return "live data"
	case x.Kind == api.CopyOld && x.Only:
		return "old copy, may have newer writes"
	case x.Kind == api.CopyOld:
		return "old copy"
	case x.Kind == api.CopyBackup:
		return "backup of snapshot " + number(x.Generation)
	case x.Stray:
		return "stray snapshot " + number(x.Generation)
	case x.Kind == api.CopySnapshot:
		return "snapshot " + number(x.Generation)
	}
	return string(x.Kind)
}

func renderDataCopies(list []api.DataCopy, now time.Time, p painter, width int) string {
	var t table
	t.head(p, "SERVICE", "COPY", "ON", "DATA", "NOTE")
	for _, x := range list {
		var notes []string
		if !x.InReach {
			notes = append(notes, "its node is down")
		}
		if x.Only {
			notes = append(notes, "only there")
		}
		t.row(plain(cmp.Or(x.Label, x.Service)), plain(dataCopyName(x)), plain(locationOfCopy(x)), plain(describeDataCopyAge(x, now)), plain(strings.Join(notes, "; ")))
	}
	return t.render(width)
}

// showDataCopies implements "snapshots --copies", which lists every known copy of a service's data.
func (c *console) showDataCopies(ctx context.Context, client *api.Client, system, service string) error {
	list, err := client.Copies(ctx, system, service)
	switch {
	case err != nil:
	case c.json:
		err = printList(c, list)
	case len(list) == 0:
		c.sayf("No copy of the data is known. If the data was lost, see isonomia snapshots import --help, or --empty in isonomia restore --help")
	default:
		_, err = fmt.Fprint(c.out, renderDataCopies(list, c.now(), c.paint(), c.wrapWidth()))
	}
	return err
}

// printNonSnapshotCopies prints the copies of a service's data that are not snapshots, such as live data and backups.
func (c *console) printNonSnapshotCopies(ctx context.Context, client *api.Client, system, service string) {
	list, _ := client.Copies(ctx, system, service) // the list only adds to what the command shows
	list = slices.DeleteFunc(list, func(x api.DataCopy) bool { return x.Kind == api.CopySnapshot })
	if len(list) > 0 {
		fmt.Fprint(c.out, "\n"+renderDataCopies(list, c.now(), c.paint(), c.wrapWidth()))
	}
}

// describeDataOnlyOnOneNode returns one line per service about the data that exists only on one node. lost must be in the API's order.
func describeDataOnlyOnOneNode(lost []api.DataCopy, now time.Time) (lines []string) {
	for len(lost) > 0 {
		first := lost[0]
		var names []string
		var history []api.DataCopy
		for ; len(lost) > 0 && lost[0].System == first.System && lost[0].Service == first.Service; lost = lost[1:] {
			if x := lost[0]; x.Kind == api.CopySnapshot && !x.Stray {
				history = append(history, x)
			} else {
				names = append(names, fmt.Sprintf("%s (%s)", dataCopyName(x), describeDataCopyAge(x, now)))
			}
		}
		if n := len(history); n == 1 {
			names = append(names, fmt.Sprintf("%s (%s)", dataCopyName(history[0]), describeDataCopyAge(history[0], now)))
		} else if n > 1 {
			names = append(names, fmt.Sprintf("%d snapshots (%s to %s old)", n, ago(now, history[0].At), ago(now, history[n-1].At)))
		}
		lines = append(lines, oneLine(fmt.Sprintf("only %s has these copies of %s in system %s: %s", first.Node, cmp.Or(first.Label, first.Service), first.System, strings.Join(names, ", "))))
	}
	return lines
}
