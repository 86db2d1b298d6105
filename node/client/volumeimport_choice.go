package client

import (
	"cmp"
	"fmt"
	"io/fs"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/timelines"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
)

// localData is what this machine has for the volumes of a deployment.
type localData struct {
	volumes   []volumeImport       // Dir is empty if there is no data
	anonymous []compose.MountPoint // the new anonymous volumes for which Docker has data
}

// importChoice says what becomes of localData.
type importChoice struct {
	chosen    []volumeImport
	offered   []volumeImport       // Docker's volumes about which the user has yet to decide
	anonymous []compose.MountPoint // these cannot be imported, so the user has to give them up or name them
	notes     []string
}

// chooseImports decides which data is imported. It fails if an import that the user asked for would have no effect.
func chooseImports(found localData, fromDocker bool) (importChoice, error) {
	out := importChoice{anonymous: found.anonymous}
	var absent, imported, inUse []string
	hasNamedVolume := false // Docker has one of the project's own volumes, so the project's name and the machine are right
	for _, v := range found.volumes {
		isOwn := v.Docker != "" && !v.External
		hasNamedVolume = hasNamedVolume || (isOwn || v.isGiven || v.HostPath.Path != "") && v.Dir != ""
		switch {
		case v.standing == timelines.VolumeDeployed && (v.isGiven || isOwn && v.Dir != "" && !v.wasImported):
			inUse = append(inUse, v.service)
		case v.standing == timelines.VolumeDeployed && v.Dir != "":
			imported = append(imported, v.service)
		case v.standing == timelines.VolumeDeployed:
		case v.Dir == "" && (v.isGiven || v.External && v.standing == timelines.VolumeNew):
			return out, v.wrapError(fs.ErrNotExist)
		case v.Dir == "" && fromDocker && v.Docker != "":
			absent = append(absent, v.Docker)
			out.notes = append(out.notes, fmt.Sprintf("%s gets no data: %s is not on this machine", v.service, v.Shown))
		case v.Dir == "":
		case v.isGiven || fromDocker || !isOwn && !v.needsChoice:
			out.chosen = append(out.chosen, v)
		default:
			out.offered = append(out.offered, v)
		}
	}
	hasNothingToImport := fromDocker && len(out.chosen) == 0
	switch {
	case len(inUse) > 0:
		return out, alreadyDeployedError(inUse)
	case hasNothingToImport && len(imported) > 0:
		return out, alreadyDeployedError(imported)
	case len(absent) > 0 && !hasNamedVolume:
		return out, usagef("run this command as root on the machine where Docker ran the project, with the same project name; or use --import VOLUME=docker:NAME",
			"--from-docker: Docker has no volume %s on this machine", strings.Join(absent, " or "))
	case hasNothingToImport && len(out.anonymous) == 0:
		return out, usagef("leave out --from-docker; the data in host paths stays where it is, and needs no import", "--from-docker: this machine has no data to import for the project's volumes")
	}
	return out, nil
}

func alreadyDeployedError(volumes []string) error {
	return &api.Error{Code: api.CodeConflict, Message: "nothing was imported or changed: an import cannot replace the data of a deployed volume (" + strings.Join(volumes, ", ") + ")",
		Hint: "To replace that data, run isonomia down, and then this command again. To keep it, leave out --from-docker, and name only new volumes with --import VOLUME=docker:NAME."}
}

// describeUndecided returns which of Docker's data would not be imported, and what the user can do.
func (c importChoice) describeUndecided() (situation, choices string) {
	var places []string
	situation = "Docker has data of this project on this machine, in "
	for _, v := range c.offered {
		if places = append(places, cmp.Or(v.Docker, v.Shown)); v.needsChoice {
			situation = "there may be data of this project in "
		}
	}
	for _, at := range c.anonymous {
		places = append(places, "the anonymous volume "+at.String())
	}
	toImport := "add --from-docker"
	if len(c.anonymous) > 0 {
		toImport = "mount a named volume in place of each anonymous one, and use --from-docker"
	}
	return situation + strings.Join(places, ", "),
		"to start with a copy of that data, " + toImport + "; to start without it, add --start-empty"
}
