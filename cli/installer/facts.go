//go:build linux

package installer

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"regexp"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/cli/provision"
	"github.com/isonomia-mesh/isonomia/internal/net/hostaddr"
	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/node"
	"github.com/isonomia-mesh/isonomia/node/monitor/doctor"
	"github.com/isonomia-mesh/isonomia/node/security/trust"
)

func systemdUnitProperties(ctx context.Context) (map[string]string, error) {
	out, err := commandOutput(ctx, "", "systemctl", "show", "--property=LoadState,UnitFileState,MainPID,KillMode,ExecStart", unitName)
	properties := map[string]string{}
	for line := range strings.Lines(out) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		properties[key] = value
	}
	return properties, err
}

// agentCommandLine returns the arguments of the unit's agent: those it runs with, or else those it would be started with.
func agentCommandLine(u map[string]string) []string {
	if line, err := os.ReadFile("/proc/" + u["MainPID"] + "/cmdline"); err == nil && len(line) > 0 {
		return strings.Split(string(line), "\x00")
	}
	if _, rest, ok := strings.Cut(u["ExecStart"], "argv[]="); ok {
		line, _, _ := strings.Cut(rest, " ; ")
		return strings.Fields(line)
	}
	if exists(configFile) {
		return []string{"--config", configFile}
	}
	return nil
}

func (i *installer) inspectMachine(ctx context.Context) (f provision.Facts, err error) {
	u, err := systemdUnitProperties(ctx)
	if err != nil {
		return f, err
	}
	if u["LoadState"] == "masked" {
		return f, provision.Failf("systemctl unmask isonomia", "the systemd unit %s is masked", unitName)
	}
	if i.cfg, i.file, err = i.parse(doctor.Process{Args: agentCommandLine(u), WorkDir: "/"}); err != nil {
		return f, err
	}
	agent := node.FindAgent(i.cfg.Dir)
	f = provision.Facts{Dir: i.cfg.Dir, Left: exists(i.pathInDataDir("left")), HasUnit: u["LoadState"] == "loaded", Enabled: u["UnitFileState"] == "enabled",
		Runs: agent.Runs, ByHand: agent.Runs && strconv.Itoa(agent.PID) != u["MainPID"],
		StopsServices: i.cfg.StopServices || i.cfg.BackWithin == 0 || u["KillMode"] != "process",
		Offered:       identifyProgram(ctx, i.Offered), Installed: identifyProgram(ctx, i.Installed), Running: identifyProgram(ctx, executableOfProcess(agent.PID))}
	f.Maintains, f.PackageManager, f.LacksRuntime, f.KeepData = true, packageManager(), firstInstalledProgram("runc", "crun") == "", reasonToKeepDataDir(i.cfg.Dir)
	f.Allows, f.OutdatedState = true, node.HasOutdatedState(i.cfg.Dir)
	if f.Offered.Version == "" {
		return f, errors.New("the program to install does not report its version")
	}
	if err := i.readNodeIdentity(&f); err != nil {
		return f, err
	}
	if f.Cluster == "" {
		f.PortsUnset = i.isCloseNodePortsUnset(f.HasUnit)
	}
	err = i.resolveNameAndAddress(&f)
	i.facts, i.pid = f, agent.PID
	return f, err
}

var closeNodePortsPattern = regexp.MustCompile(`(?m)^\s*close_node_ports\s*=`)

func (i *installer) isCloseNodePortsUnset(hasUnit bool) bool {
	text, _ := textfile.ReadFile(configFile, textfile.MaxSetting) // treat a missing file as empty
	return i.cfg.CloseNodePorts == nil && !closeNodePortsPattern.Match(text) && (!hasUnit || i.file == configFile)
}

func executableOfProcess(pid int) string { return fmt.Sprintf("/proc/%d/exe", pid) }

// identifyProgram returns an isonomia binary's version and hash. Unknown fields stay empty, so that a damaged binary gets replaced.
func identifyProgram(ctx context.Context, path string) (p provision.Program) {
	f, err := os.Open(path)
	if err != nil {
		return p
	}
	defer f.Close()
	out, _ := commandOutput(ctx, "", path, "version", "--json", "--node", os.DevNull)
	_ = json.Unmarshal([]byte(out), &p)
	sum := sha256.New()
	if _, err := io.Copy(sum, f); err == nil {
		p.SHA256 = fmt.Sprintf("%x", sum.Sum(nil))
	}
	return p
}

func (i *installer) isClusterMember() bool { return exists(i.pathInDataDir("cluster.json")) }

func (i *installer) readNodeIdentity(f *provision.Facts) error {
	if key := i.pathInDataDir("node.key"); exists(key) {
		id, err := mesh.LoadIdentityFile(key)
		if err != nil {
			return err
		}
		f.NodeID = id.ID
	}
	if !i.isClusterMember() {
		return nil
	}
	cluster, err := trust.Load(i.pathInDataDir("cluster.json"))
	if err == nil {
		f.Cluster, f.Name = cluster.Get().ID, cluster.Get().Name
	}
	return err
}

// resolveNameAndAddress predicts the node's name and address, and records the configuration lines needed for those that the user requested.
func (i *installer) resolveNameAndAddress(f *provision.Facts) error {
	hostname, err := os.Hostname()
	if err != nil {
		return err
	}
	hostname, _, _ = strings.Cut(strings.ToLower(hostname), ".")
	host, port, err := net.SplitHostPort(i.cfg.Bind)
	if err != nil {
		return fmt.Errorf("its setting bind: %w", err)
	}
	if host == "" || net.ParseIP(host).IsUnspecified() {
		all, err := hostaddr.List(netip.Addr{})
		if err != nil {
			return err
		}
		host = hostaddr.Choice{}.Next(all, 0, false).IP.String()
	}
	if _, _, err := net.SplitHostPort(i.Advertise); err != nil && i.Advertise != "" {
		i.Advertise = net.JoinHostPort(strings.Trim(i.Advertise, "[]"), port)
	}
	i.configAddition = ""
	if i.Name != "" && i.cfg.Name == "" && f.Cluster == "" {
		i.cfg.Name, i.configAddition = i.Name, fmt.Sprintf("name = %q\n", i.Name)
	}
	if i.Advertise != "" && i.cfg.Advertise == "" && f.Cluster == "" {
		i.cfg.Advertise, i.configAddition = i.Advertise, i.configAddition+fmt.Sprintf("advertise = %q\n", i.Advertise)
	}
	f.Name, f.Address = cmp.Or(f.Name, i.cfg.Name, hostname), cmp.Or(i.cfg.Advertise, net.JoinHostPort(host, port))
	switch {
	case i.Advertise != "" && i.Advertise != f.Address:
		return provision.Failf("change the advertise setting in "+cmp.Or(i.file, unitName)+" on that machine", "the node on this machine already has the address %s", f.Address)
	case i.configAddition != "" && f.HasUnit && i.file != configFile:
		return provision.Failf("set the node's name and address in that systemd unit, or remove the unit", "the machine's systemd unit %s does not read %s, so the node cannot be given a name or an address", unitName, configFile)
	}
	return nil
}
