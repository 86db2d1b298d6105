package node

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const noStartLimit = `# Never give the agent up: what keeps it from starting may pass.
StartLimitIntervalSec=0
`

const noJournalLimit = `# The agent writes the lines of all services with the log driver journald. This turns the journal's limit off; systemd ignores 0.
LogRateLimitIntervalSec=1us
`

// KillMode=process and Delegate=yes let the keeper and its services live on while the agent is restarted or upgraded;
// DelegateSubgroup would move only the agent.
const unitFormat = `[Unit]
Description=Isonomia agent
Documentation=https://github.com/isonomia-mesh/isonomia
After=network-online.target
Wants=network-online.target
RequiresMountsFor=%s
` + noStartLimit + `
[Service]
Type=exec
%s# A node that has left stays away until: isonomia agent --prepare --rejoin
ExecCondition=/usr/bin/test ! -e %s -o -e %s
ExecStart=%s
Restart=always
RestartSec=1
# Only the agent is stopped with the unit: the keeper and the services go on.
KillMode=process
# The keeper makes control groups for the services: beside this one, where they can have limits.
Delegate=yes
LimitNOFILE=1048576
TasksMax=infinity
OOMScoreAdjust=-500
` + noJournalLimit + `
[Install]
WantedBy=multi-user.target
`

// PrintUnit returns a systemd unit for the agent. args are the agent's other arguments besides its data directory.
// If the node in that directory belongs to another user than root, the unit runs as that user.
func PrintUnit(exe, dir string, args ...string) string {
	return "# Save as /etc/systemd/system/isonomia.service, then: systemctl enable --now isonomia\n" +
		unit(exe, paths(dir), paths(dir).owner(), append([]string{"--data", dir}, args...))
}

func unit(exe string, dir paths, uid uint32, args []string) string {
	command, user := unitPath(exe)+" agent", ""
	for _, arg := range args {
		command += " " + unitWord(arg)
	}
	if uid != 0 {
		user = fmt.Sprintf("User=%d\n", uid)
	}
	return fmt.Sprintf(unitFormat, unitPath(string(dir)), user, unitWord(dir.join(leftFile)), unitWord(dir.oneTimeStartSettingsPath()), command)
}

// WithoutStartLimit returns the text of an installed unit with the setting that keeps systemd from giving the agent up.
// A unit that sets a limit of its own is returned unchanged.
func WithoutStartLimit(installed string) string {
	if ownStartLimit.MatchString(installed) {
		return installed
	}
	if header := unitSection.FindStringIndex(installed); header != nil {
		return installed[:header[1]] + noStartLimit + installed[header[1]:]
	}
	return "[Unit]\n" + noStartLimit + "\n" + installed
}

// WithoutJournalLimit returns the text of an installed unit with the setting that keeps the journal from dropping the lines of services.
// A unit that sets a limit of its own is returned unchanged.
func WithoutJournalLimit(installed string) string {
	amended := ignoredJournalLimit.ReplaceAllLiteralString(installed, "")
	header := serviceSection.FindStringIndex(amended)
	if header == nil || ownJournalLimit.MatchString(amended) {
		return installed
	}
	return amended[:header[1]] + noJournalLimit + amended[header[1]:]
}

var (
	ignoredJournalLimit = regexp.MustCompile(`(?m)^(# The agent writes the lines.*\n)?LogRateLimitIntervalSec=0\n`)
	ownJournalLimit     = regexp.MustCompile(`(?m)^\s*LogRateLimit`)
	serviceSection      = regexp.MustCompile(`(?m)^\s*\[Service\].*\n`)
	ownStartLimit       = regexp.MustCompile(`(?m)^\s*StartLimit`)
	unitSection         = regexp.MustCompile(`(?m)^\s*\[Unit\].*\n`)
)

// OutlastStartLimit delays the end of an agent that has failed under systemd. Unless a unit says otherwise, systemd gives
// it up for good after five starts in ten seconds, and the agent cannot change a unit that somebody installed by hand.
func OutlastStartLimit(ctx context.Context, started time.Time) {
	const shortestLife = 10 * time.Second / 4
	if os.Getenv("INVOCATION_ID") != "" {
		wait.Until(ctx, started.Add(shortestLife))
	}
}

// owner returns the user who ran or prepared the node, or root if nobody did.
func (p paths) owner() uint32 {
	for _, path := range []string{p.cluster(), p.oneTimeStartSettingsPath()} {
		var st syscall.Stat_t
		if syscall.Stat(path, &st) == nil {
			return st.Uid
		}
	}
	return 0
}

// unitWord quotes an argument for systemd, so that its specifiers and variables are taken literally.
func unitWord(word string) string { return unitPath(strings.ReplaceAll(word, "$", "$$")) }

// unitPath is unitWord for the places where systemd expands no variables.
func unitPath(word string) string {
	word = strings.ReplaceAll(word, "%", "%%")
	if quoted := strconv.Quote(word); word == "" || quoted != `"`+word+`"` || strings.ContainsAny(word, " ';") {
		return quoted // systemd knows all of Go's escapes
	}
	return word
}
