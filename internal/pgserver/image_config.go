package pgserver

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"net/netip"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate/runner"
)

// A server from an image keeps the settings and the logins that it has without replicas.

// keptAlteredFile has what ALTER SYSTEM had set before the server got replicas.
const keptAlteredFile = "isonomia_altered.conf"

// ensureSuperuser adds the role for the private socket, without a password. POSTGRES_USER may have given the first one another name.
const ensureSuperuser = `DO $$BEGIN IF to_regrole('postgres') IS NULL THEN CREATE ROLE postgres SUPERUSER LOGIN; ` +
	`ELSIF NOT (SELECT rolsuper AND rolcanlogin FROM pg_roles WHERE rolname = 'postgres') THEN ` +
	`RAISE 'replicas need the role postgres as a superuser that can log in: change it, or rename it'; END IF; END$$;` + "\n"

// ownedInImage is owned, and also undoes what the image's files may say about archives and standbys.
func (s Server) ownedInImage() Settings {
	all := s.owned()
	maps.Copy(all, Settings{"port": s.image.port, "config_file": s.Conf(configFile), "primary_conninfo": "", "restore_command": ""})
	delete(all, "wal_level") // they may say logical; with minimal the server refuses to start
	if s.Major >= 15 {
		all["archive_library"] = ""
	}
	if host := s.In.Spec.Host; host != "" && host != "127.0.0.1" {
		all["listen_addresses"] += ",127.0.0.1"
	}
	if s.image.HasDir(usualSockets) {
		all["unix_socket_directories"] += "," + usualSockets
	}
	return all
}

// inheritedConfig returns the lines that the generated settings override.
func (s Server) inheritedConfig() string {
	own := Settings{"include_if_exists": filepath.Join(s.Data(), configFile)}
	if named := s.image.settings["config_file"]; strings.HasPrefix(named, s.image.DataDir+"/") { // the check of settings has no data
		own = Settings{"include_if_exists": named}
	} else if named != "" {
		own = Settings{"include": named}
	}
	const slotLimit = "max_slot_wal_keep_size"
	return Settings{slotLimit: defaults(nil)[slotLimit]}.String() + own.String() + Settings{"include_if_exists": filepath.Join(s.Data(), keptAlteredFile)}.String()
}

// keepAltered saves the file of ALTER SYSTEM, which a start empties.
func (s Server) keepAltered() error {
	altered, err := s.note(alteredFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	kept, _ := s.note(keptAlteredFile) // only an exported chain has one
	return s.WriteData(keptAlteredFile, strings.TrimSpace(kept+"\n"+altered)+"\n")
}

// inheritedAccess returns pg_hba.conf.
func (s Server) inheritedAccess() (string, error) {
	own, err := s.note(accessFile)
	if named := s.image.settings["hba_file"]; named != "" && path.Clean(named) != path.Join(s.image.DataDir, accessFile) {
		own, err = runner.Output(context.Background(), s.inImage(runner.Command{Program: s.program("cat"), Args: []string{"--", named}, User: s.Owner.User()}))
	} else if errors.Is(err, fs.ErrNotExist) { // there are no data yet
		err = nil
	}
	return "local all,replication all trust\nhost all,replication +" + replicaGroup + " all scram-sha-256\n" + withoutLocalTrust(own), err
}

// withoutLocalTrust drops the rules that trust the server's own machine, as initdb writes them. In a container they admit only
// its own programs, but here they would admit everybody on the node, and all who come through its proxy.
func withoutLocalTrust(rules string) string {
	var kept strings.Builder
	for line := range strings.SplitSeq(strings.ReplaceAll(rules, "\\\n", ""), "\n") {
		rule, _, _ := strings.Cut(line, "#")
		words := strings.Fields(strings.ReplaceAll(rule, `"`, " "))
		if len(words) > 0 && (!slices.Contains(words, "trust") || !slices.ContainsFunc(words, isOwnMachine)) {
			kept.WriteString(line + "\n")
		}
	}
	return kept.String()
}

func isOwnMachine(word string) bool {
	host, _, _ := strings.Cut(word, "/")
	at, _ := netip.ParseAddr(host) // no other word is a loopback address
	return at.Unmap().IsLoopback() || slices.Contains([]string{"localhost", "samehost", "samenet"}, word)
}
