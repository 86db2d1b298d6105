package provision

import (
	"cmp"
	"context"
	_ "embed"
	"encoding/json"
	"fmt"
	"net"
	"os/exec"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/text/shellword"
	"github.com/isonomia-mesh/isonomia/internal/text/words"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/node/api"
)

//go:embed survey.sh
var surveyScript string

// basicMachineInfo holds the basic facts about a machine that the script survey.sh prints.
type basicMachineInfo struct {
	os, arch  string // the operating system and architecture, named as in GOOS and GOARCH
	instance  string // an ID that differs between any two running machines, to detect a machine that is named twice
	machine   string // an ID of the machine that stays the same across reboots
	systemd   bool
	format    Format // the package format of the machine's package manager
	installed string // the path of the installed isonomia program, if any
	sha256    string // the installed program's hash
	packaged  bool   // the installed program belongs to a deb or rpm package
}

func parseSurveyScriptOutput(output string) basicMachineInfo {
	v := map[string]string{}
	for line := range strings.Lines(output) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		v[key] = value
	}
	return basicMachineInfo{os: strings.ToLower(v["os"]), arch: cmp.Or(map[string]string{"x86_64": "amd64", "aarch64": "arm64"}[v["arch"]], v["arch"]),
		instance: v["instance"], machine: v["machine"], systemd: v["systemd"] != "", format: Format(v["format"]),
		installed: v["installed"], sha256: v["sha256"], packaged: v["packaged"] != ""}
}

// makeStagingDirScript creates and enters a temporary directory that is deleted when the shell exits. It is under /var/lib, because /tmp may be
// mounted noexec. It also deletes old directories that a power failure left behind.
const makeStagingDirScript = `find /var/lib -maxdepth 1 -name '.isonomia-stage.*' -mtime +0 -exec rm -rf {} +
stage=$(mktemp -d /var/lib/.isonomia-stage.XXXXXX) && trap 'rm -rf "$stage"' EXIT && trap 'exit 1' HUP PIPE TERM && cd "$stage" && chmod 755 .`

// unpackCommandByFormat has, for each format, the shell command that extracts ./usr/bin/isonomia from an uploaded file.
var unpackCommandByFormat = map[Format]string{
	Plain: "mkdir -p usr/bin && gzip -dc <%s >usr/bin/isonomia && chmod 755 usr/bin/isonomia",
	Deb:   "dpkg-deb -x %s .",
	RPM:   "if command -v cpio; then rpm2cpio %[1]s | cpio -id --no-absolute-filenames; else rpm2archive - <%[1]s | tar -xzf -; fi",
}

// installerRequestTimeout ends the wait for a machine that hangs while its sshd still answers. It is longer than the installer's own timeouts.
const installerRequestTimeout = 15 * time.Minute

type machine struct {
	Target
	shell    *remoteShell
	survey   basicMachineInfo
	facts    Facts
	steps    []Step
	packages []string            // the distribution packages to install
	granted  []rights.Permission // the permissions to grant
	allowed  []api.Permission    // what the node allows afterwards; nil if it was not asked
	done     bool
	warnings []string
	err      error
}

// connectOverSSH opens a root shell on the machine over ssh, and runs survey.sh there.
func (m *machine) connectOverSSH(ctx context.Context, password func(destination string, again bool) (string, error)) (err error) {
	if m.shell, err = startShell(ctx, "ssh", sshArguments(m.Target, password != nil)...); err != nil {
		return err
	}
	uid, err := m.shell.runScript("id -u")
	if err == nil && uid != "0" {
		err = m.shell.becomeRootWithSudo(func(again bool) (string, error) {
			if password == nil {
				return "", Failf("run this command in a terminal, connect as root, or give the SSH user NOPASSWD in sudoers", "sudo asks for a password, and there is no terminal to ask on")
			}
			return password(m.Destination, again)
		})
	}
	if err != nil {
		return err
	}
	output, err := m.shell.runScript(surveyScript)
	m.survey = parseSurveyScriptOutput(output)
	return err
}

// startInstaller uploads p, starts the installer on the machine, and reads its facts. If p is nil, it uses the program that is already installed.
func (m *machine) startInstaller(p *programUpload) error {
	s := Settings{Installed: m.survey.installed, Offered: m.survey.installed, Name: m.Name, Advertise: m.Advertise}
	if _, err := m.shell.runScript(makeStagingDirScript); err != nil {
		return err
	}
	if p != nil {
		s.Offered, s.Format, s.Package = "./usr/bin/isonomia", p.format, "./isonomia."+cmp.Or(string(p.format), "gz")
		if err := m.shell.uploadFile(s.Package, p.data()); err != nil {
			return fmt.Errorf("send %s: %w", p.name, err)
		}
		if _, err := m.shell.runScript(fmt.Sprintf(unpackCommandByFormat[p.format], s.Package) + " && " + s.Offered + " help >/dev/null"); err != nil {
			return fmt.Errorf("%s does not run on that machine: %w", p.name, err)
		}
	}
	// Early releases have no installer command, so a downgrade to one of them runs the installer of the program that is already installed.
	m.shell.startScript(fmt.Sprintf(`for program in %s %s ""; do "$program" help node installer >/dev/null 2>&1 && break; done
if [ "$program" ]; then "$program" node installer %s; else ! echo "that release cannot be installed over SSH"; fi`, shellword.Quote(s.Offered), shellword.Quote(s.Installed), shellword.Quote(m.shell.mark)))
	if _, err := m.shell.expectMarker(Greeting); err != nil {
		return err
	}
	_, err := m.callInstaller(Request{Op: OpFacts, Settings: s})
	return err
}

// externalAddress returns the agent's port on the host to which ssh connects. In a cloud, the node's own address is often private.
func (m *machine) externalAddress(ctx context.Context) string {
	host, port, _ := net.SplitHostPort(m.facts.Address)
	settings, _ := exec.CommandContext(ctx, "ssh", append([]string{"-G"}, sshArguments(m.Target, false)...)...).Output() // on an error, the node's own address is used
	for line := range strings.Lines(string(settings)) {
		if name, ok := strings.CutPrefix(strings.TrimSpace(line), "hostname "); ok {
			host = name
		}
	}
	return net.JoinHostPort(host, port)
}

// callInstaller sends a request to the machine's installer, and updates m.facts from the reply.
func (m *machine) callInstaller(req Request) (reply Reply, err error) {
	line, err := json.Marshal(req)
	if err != nil {
		return reply, err
	}
	defer time.AfterFunc(installerRequestTimeout, m.shell.close).Stop()
	m.shell.sendLine(string(line))
	answer, output, err := m.shell.readUntilMarker()
	switch {
	case err != nil:
		return reply, err
	case json.Unmarshal([]byte(answer), &reply) != nil:
		return reply, Failf("repeat the command", "the installer exited without a valid answer: %s", words.OneLine(output))
	case reply.Error != nil:
		return reply, reply.Error
	}
	m.facts = cmp.Or(reply.Facts, m.facts)
	return reply, nil
}
