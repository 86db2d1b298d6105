package cli

import (
	"context"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// restorePath restores one file or directory. It asks only if that replaces a file.
func (c *console) restorePath(ctx context.Context, client *api.Client, req api.RestorePathRequest) error {
	if !utf8.ValidString(req.Path) { // a request is JSON, which would replace the other bytes
		return usagef("restore the directory that contains it", "a name in %q is not valid UTF-8", req.Path)
	}
	if !req.Replace && !req.DryRun && !c.cannotAsk() {
		preview := req
		preview.DryRun = true
		shown, err := client.RestorePath(ctx, preview)
		if err != nil {
			return err
		}
		req.Generation, req.FromBackup, req.Replace = shown.Generation, shown.Backup, shown.Replaced > 0
		if req.Replace {
			question := fmt.Sprintf("Replace %s in %s with the version in %s? The current version is not kept.", replacedFiles(shown), oneLine(shown.Service), c.pathSource(shown))
			if err := c.confirm(ctx, question); err != nil {
				return err
			}
		}
	}
	done, err := client.RestorePath(ctx, req)
	if err != nil {
		return err
	}
	if c.json {
		return c.printJSON(done)
	}
	what := fmt.Sprintf("%s in %s", oneLine(done.Path), oneLine(done.Service))
	changes := fmt.Sprintf("added %s, replaced %s (%s)", count(int(done.Added), "path"), replacedFiles(done), byteSize(done.Size))
	switch {
	case done.Added+done.Replaced == 0:
		c.sayf("Nothing was changed: %s already has all that is in %s.", what, c.pathSource(done))
	case req.DryRun:
		c.sayf("%s would be restored from %s: %s.", what, c.pathSource(done), changes)
		c.sayf(dryRunNote)
	default:
		c.sayf("Restored %s from %s: %s.", what, c.pathSource(done), changes)
	}
	return nil
}

func (c *console) pathSource(r api.RestoredPath) string {
	source := fmt.Sprintf("snapshot %d", r.Generation)
	if r.Backup != "" {
		source += " of backup " + oneLine(r.Backup)
	}
	return source + dataAgeNote(r.At, c.now())
}

func replacedFiles(r api.RestoredPath) string {
	names := oneLine(strings.Join(r.FirstReplaced, ", "))
	if more := int(r.Replaced) - len(r.FirstReplaced); more > 0 {
		names += " and " + count(more, "other file")
	}
	if names == "" {
		return "none"
	}
	return names
}
