package randomops

import (
	"crypto/sha256"
	"fmt"
	"strings"
)

// Images are the archives that a Compose checkout needs beside its files. Each has recordservice and busybox in its PATH and the
// entry point sh -ec, and may declare the volume /data.
var Images = []string{"image-0.tar", "image-1.tar"}

// Checkout returns the project's files by their paths. A path that ends with a slash is an empty directory. program is where nodes have recordservice.
// Each version of a service has other files in a directory that it never writes to, so that an update edits one file and deletes another.
func (p Project) Checkout(site Site, program string) map[string]string {
	files := map[string]string{}
	for s, d := range p {
		files[fmt.Sprintf("conf-%s/version", s)] = fmt.Sprint(d.Version)
		files[fmt.Sprintf("conf-%s/only-%d", s, d.Version)] = s.Values()[2]
		files[fmt.Sprintf("%s.env", s)] = "PLAIN=" + s.Values()[1]
	}
	if site.Language == HCL {
		files["services.hcl"] = p.hcl(site, program)
		return files
	}
	files["compose.yaml"] = p.compose(site)
	for _, d := range DataSets {
		if d.inCheckout != "" {
			files[fmt.Sprintf(d.inCheckout, d.Name)] = ""
		}
	}
	return files
}

// Values returns texts that only the service and managers may know: one in the Compose file, one in an env file, and one in a mounted file.
func (s Service) Values() []string {
	incompressible := sha256.Sum256([]byte(s)) // so that it can be found in a package
	return []string{"k3xq7-yaml-of-" + string(s), "w8rz2-env-of-" + string(s), string(incompressible[:])}
}

// observation is how long an update watches the new version. One with a flaw is watched until the test ends it.
func (d Definition) observation() string {
	if d.Flaw != "" {
		return "10m"
	}
	return "1ms"
}

func (d Definition) migrates() string {
	if d.Flaw == Migrates {
		return "yes"
	}
	return ""
}

func (p Project) compose(site Site) string {
	var services, volumes strings.Builder
	for _, s := range Services {
		def := p[s]
		if !p.has(s) {
			continue
		}
		mounts := []string{fmt.Sprintf("'./conf-%s:/conf'", s)}
		for _, d := range DataSets {
			if d.Service != s || !p.mounts(d) {
				continue
			}
			mounts = append(mounts, "'"+d.mount(p.sourceOf(d))+"'")
			if d.declaration != "" {
				fmt.Fprintf(&volumes, "  %s: %s\n", p.sourceOf(d), d.declaration)
			}
		}
		fmt.Fprintf(&services, `  %s:
    image: ./%s
    command: [exec recordservice]
    stop_signal: SIGKILL
    tmpfs: /data
    deploy: {update_config: {monitor: %s}}
    environment: {VERSION: '%d', MIGRATES: '%s', LISTEN: ':80', CONF: /conf, OWN: %s}
    env_file: %s.env
    ports: ['%d:80']
    volumes: [%s]
`, p.nameOf(s), def.image(), def.observation(), def.Version, def.migrates(), s.Values()[0], s, s.Port(), strings.Join(mounts, ", "))
		if s == DB && site.Nodes > 1 {
			fmt.Fprintf(&services, "    x-isonomia: {placement: {apart_from: [%s]}}\n", p.nameOf(Web))
		}
	}
	var settings []string
	if site.SkipsUpdateSnapshots {
		settings = append(settings, "backups: {at_upgrade: false}")
	}
	if p[Web].InVolume {
		settings = append(settings, "volumes_below: ["+dataSetNamed(photos).Source()+"]")
	}
	return fmt.Sprintf("name: %s\nx-isonomia: {%s}\nservices:\n%svolumes:\n%s", System, strings.Join(settings, ", "), &services, &volumes)
}

// hcl returns a model of processes. Web passes each record on to DB, which has data of its own and a fileset.
func (p Project) hcl(site Site, program string) string {
	state := ""
	if site.Nodes > 1 {
		state += "    second_copy = true\n"
	}
	if site.SkipsUpdateSnapshots {
		state += "    at_upgrade = false\n"
	}
	shelfName := p.sourceOf(dataSetNamed(shelf))
	text := fmt.Sprintf("system = %q\nservice %q {\n  type = \"fileset\"\n  settings = { stateDirs = \"in\" }\n  state {\n%s  }\n}\n", System, shelfName, state)
	for _, s := range Services {
		if !p.has(s) {
			continue
		}
		var places []string
		for _, d := range DataSets {
			if d.Service == s && p.mounts(d) {
				places = append(places, fmt.Sprintf("%s=%s", d.Name, d.directory))
			}
		}
		next, relations, freeze := `""`, "", "    freeze = true\n"
		switch s {
		case Web:
			next, relations = "dep.db.address.records", fmt.Sprintf("%s = { db = %q }", site.Relation, p.nameOf(DB))
		case DB:
			relations = fmt.Sprintf("depends_on = { shelf = %q }", shelfName)
			if site.Nodes > 1 {
				relations += fmt.Sprintf("\n  anti_affinity { services = [%q] }", p.nameOf(Web))
			}
			if site.StopsForSnapshots {
				freeze = ""
			}
		}
		text += fmt.Sprintf(`service %q {
  type = "process"
  package = "./conf-%s"
  %s
  port "records" { assign = "shared" }
  run {
    command = [%q]
    env = { VERSION = "%d", MIGRATES = %q, LISTEN = "${self.host}:${self.port.records}", CONF = ".", PLACES = %q, NEXT = %s }
  }
  update { steady = %q }
  state {
%s  }
}
`, p.nameOf(s), s, relations, program, p[s].Version, p[s].migrates(), strings.Join(places, " "), next, p[s].observation(), state+freeze)
	}
	return text
}
