package compose

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/isonomia-mesh/isonomia/internal/startup"
	"github.com/isonomia-mesh/isonomia/internal/text/shellword"
)

// hasNoDriverOptions reports whether driver_opts is effectively empty. Templates make a file system optional with variables that expand to nothing.
func hasNoDriverOptions(given types.Options) bool {
	for key, value := range given {
		if value != "" && (key != "type" || value != "none") {
			return false
		}
	}
	return true
}

// convertFileSystemVolume handles a volume whose driver_opts mount a file system. Only tmpfs is supported; the node's administrator must mount any
// other type.
func (t *translator) convertFileSystemVolume(m mount, given types.Options) mount {
	at := keyPath{"volumes", m.Source, "driver_opts"}
	switch {
	case given["type"] == "" || given["type"] == "none" || given["device"] == "":
		t.addError(at, "Remove driver_opts to get an ordinary volume. To use a path of the node, write o: bind and device: PATH.", "the driver_opts of the volume %s name neither a path to bind nor a file system", m.Source)
	case given["type"] != "tmpfs":
		t.addError(at, mountOnNodesHint(m, given), "the volume %s is a file system of the type %s, which Isonomia does not mount", m.Source, given["type"])
	case t.countMounts(m.Source) > 1:
		t.addError(at, "Remove driver_opts to get an ordinary volume, which is on disk and keeps its files.", "the volume %s is a tmpfs, which cannot be shared between mounts", m.Source)
	default:
		t.addNote("the volume %s is a tmpfs, which is empty at each start", m.Source)
		m.Type, m.Source, m.tmpfsOptions = types.VolumeTypeTmpfs, "", strings.Fields(strings.ReplaceAll(given["o"], ",", " "))
	}
	return m
}

func (t *translator) countMounts(volume string) (count int) {
	for _, s := range t.services {
		for _, v := range s.Volumes {
			if v.Type != types.VolumeTypeVolume || v.Source != volume {
				continue
			}
			count++
			for _, other := range t.services {
				if slices.ContainsFunc(other.VolumesFrom, func(from string) bool { return strings.HasPrefix(from+":", s.Name+":") }) {
					count++
				}
			}
		}
	}
	return count
}

// cifsLoginOption matches a CIFS mount option that belongs in a credentials file. A comma in a password is written as two commas.
var cifsLoginOption = startup.LazyRegexp(`(?i)(^|,) *(user(name)?|pass(word)?2?|dom(ain)?)=([^,]|,,)*`)

// mountOnNodesHint says how to mount a volume's file system on the nodes, and what to write instead of the volume.
func mountOnNodesHint(m mount, given types.Options) string {
	kind, device, dir := given["type"], given["device"], "/mnt/"+toValidModelName(m.Source)
	var options []string
	for _, option := range strings.Fields(strings.ReplaceAll(cifsLoginOption().ReplaceAllString(given["o"], ""), ",", " ")) {
		address, isAddress := strings.CutPrefix(option, "addr=")
		if !isAddress || !strings.HasPrefix(device, ":") {
			options = append(options, option)
			continue
		}
		if strings.Contains(address, ":") {
			address = "[" + address + "]"
		}
		device = address + device
	}
	login := ""
	if cifsLoginOption().MatchString(given["o"]) {
		file := "/root/" + toValidModelName(m.Source) + ".credentials"
		options = append(options, "credentials="+file)
		login = " Write the lines username=NAME and password=PASSWORD into " + file + "."
	}
	command := fmt.Sprintf("mkdir -p %s && mount -t %s -o %s %s %[1]s", dir, shellword.Quote(kind), shellword.Quote(cmp.Or(strings.Join(options, ","), "defaults")), shellword.Quote(device))
	source := path.Join(dir, cmp.Or(m.Volume, &types.ServiceVolumeVolume{}).Subpath)
	return fmt.Sprintf("Mount it on each node that may run the service, and add it to /etc/fstab there.%s\n  %s\n"+
		"Then run isonomia node allow --allow-path %s there, and write this in place of the volume:\n  %s:%s%s\n"+
		"If all nodes mount the same files, also write %s: {shared_paths: [%[3]s]} at the top of the Compose file.",
		login, command, dir, source, m.Target, map[bool]string{true: ":ro"}[m.ReadOnly], extensionKey)
}
