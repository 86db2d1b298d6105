package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/spf13/pflag"

	"github.com/isonomia-mesh/isonomia/cli/progress"
	"github.com/isonomia-mesh/isonomia/cli/remotelogin"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// backupSourceFlags select a backup by the remote's URL, for commands that read backups without the cluster that wrote them.
type backupSourceFlags struct {
	url, backup, asOf string
	allowUnsigned     bool
	login             remotelogin.Flags
}

func (s *backupSourceFlags) register(flags *pflag.FlagSet) {
	flags.StringVar(&s.url, "from", "", "`URL` of the remote that stores the backups")
	flags.StringVar(&s.backup, "backup", "", "`ID` of the backup, or a time such as '2026-12-24 18:00' for the last backup up to that time (default: the newest backup)")
	flags.StringVar(&s.asOf, "as-of", "", "after a security breach: ignore everything that reached the remote after this `TIME`, by the remote's clock")
	flags.BoolVar(&s.allowUnsigned, "allow-unsigned", false, "accept backups that are not signed with the recovery key")
	s.login.Register(flags)
}

func (s *backupSourceFlags) readBackupSource(ctx context.Context, c *console, key *recoveryKey) (out api.BackupSource, err error) {
	if s.url == "" || key.file == "" {
		return out, usagef("add --from URL --recovery-key-file FILE", "this command needs the URL of a backup remote, and the recovery key of the cluster that wrote the backups")
	}
	if err := key.read(); err != nil {
		return out, err
	}
	asOf, ok := parseTimeArg(s.asOf, time.Local)
	if s.asOf != "" && !ok {
		return out, usagef("write the time like '2026-12-24 18:00' or 2026-12-24T17:00:00Z", "--as-of: %q is not a time", s.asOf)
	}
	url, login, err := s.login.Read(ctx, s.url, c.getenv, c.talk())
	if err != nil {
		return out, usagef("", "%v", err)
	}
	out = api.BackupSource{URL: url.String(), RecoveryKey: key.text, AllowUnsigned: s.allowUnsigned, Backup: backupSelectorWithZone(s.backup), AsOf: asOf}
	out.Login, err = json.Marshal(login)
	return out, err
}

// backupSelectorWithZone returns the value of --backup. It adds the local zone to a time, because the node may be in another time zone.
func backupSelectorWithZone(text string) string {
	if t, ok := parseTimeArg(text, time.Local); ok {
		return t.Format(time.RFC3339)
	}
	return text
}

// parseTimeArg parses a time in one of several common formats. A date alone means the end of that day.
func parseTimeArg(text string, zone *time.Location) (time.Time, bool) {
	for _, layout := range []string{time.RFC3339, time.DateTime, "2006-01-02T15:04:05", "2006-01-02 15:04", "2006-01-02T15:04", "2006-01-02T15:04Z07:00"} {
		if t, err := time.ParseInLocation(layout, text, zone); err == nil {
			return t, true
		}
	}
	t, err := time.ParseInLocation(time.DateTime, text+" 23:59:59", zone)
	return t, err == nil
}

type downloadProgress struct {
	show  progress.Display
	bar   progress.Meter
	live  bool
	what  string
	shown time.Time
}

func (c *console) newDownloadProgress() *downloadProgress {
	show := c.display()
	return &downloadProgress{show: show, bar: show.Meter("reading the remote"), live: c.live}
}

func (d *downloadProgress) update(what string, done, total int64) {
	amount := fmt.Sprintf("%s of %s", byteSize(done), byteSize(total))
	switch {
	case what != d.what:
		d.what, d.shown = what, time.Now()
		d.show.Line("Fetching " + oneLine(what))
	case !d.live && time.Since(d.shown) >= progressInterval:
		d.shown = time.Now()
		d.show.Line("  " + amount)
	}
	d.bar.Set(done, total, amount)
}

func (d *downloadProgress) end() {
	d.bar.End()
	d.show.Close()
}
