package comparison

import (
	"slices"
	"strings"
)

// Row is the topic of a row of "Differences from Docker" in docs/reference/COMPOSE.md.
type Row string

const (
	rowFailures     Row = "`up` and `start`"
	rowDeletion     Row = "deleting volumes"
	rowMountedFiles Row = "mounted files"
	rowVariables    Row = "variables"
	rowRestart      Row = "`restart` policy"
	rowOneOffs      Row = "`run`"
	rowPorts        Row = "`ports`"
	rowReplicas     Row = "`replicas`"
)

// question is a refusal to act without a flag that Docker does not need.
type question struct {
	row   Row
	flag  string
	isDue func(history) bool
}

const abandon = "--abandon-volumes"

var questions = []question{
	{rowDeletion, "--yes", func(h history) bool {
		c := h.now().Command
		return c.is("down", "rm") && c.has("-v") || c.has("-V") || h.hasWrittenToDroppedImageVolume()
	}},
	{rowMountedFiles, "--copy-edits", history.hasEditedAndWrittenMount},
	{rowDeletion, abandon, history.hasWrittenToDroppedImageVolume},
}

// refusesMixedVersions reports whether up has refused to add replicas of a new version to those of an old one. No later step can undo that difference.
func (h history) refusesMixedVersions(message string) bool {
	return h.now().Command.has("--no-recreate") && strings.Contains(message, "cannot be scaled without new containers")
}

// allowance is a kind of difference that a row describes.
type allowance struct {
	row    Row
	allows func(history, Difference) bool
}

var allowances = []allowance{
	{rowFailures, history.isRollback},
	{rowVariables, history.isRefusalOfLostVariable},
	{rowFailures, history.isWaitForFinished},
	{rowVariables, func(_ history, d Difference) bool {
		return d.Kind == Variable && d.Docker == "" && slices.Contains([]string{"ISONOMIA_SERVICE", "ISONOMIA_NODE", "ISONOMIA_EPOCH", "ISONOMIA_INDEX"}, d.Name)
	}},
	{rowRestart, history.isRestartOfServer},
	{rowOneOffs, history.isUnlistedOneOff},
	{rowOneOffs, history.isLogOfOneOff},
	{rowReplicas, history.isVolumeOfNoContainer},
	{rowPorts, func(h history, d Difference) bool {
		_, number, _ := strings.Cut(d.Ours, ":")
		return h.now().Command.is("port") && d.Kind == Printed && d.Docker == "0.0.0.0:"+number
	}},
	{rowReplicas, history.isRestartOfFirstReplica},
	{rowMountedFiles, history.isEditOnItsWay},
	{rowMountedFiles, history.isRestartForEdit},
	{rowMountedFiles, func(h history, d Difference) bool { return h.isLogOfRestart(d, history.isRestartForEdit) }},
	{rowReplicas, func(h history, d Difference) bool { return h.isLogOfRestart(d, history.isRestartOfFirstReplica) }},
	{rowDeletion, history.isKeptInAnonymousVolume},
	{rowReplicas, history.isSharedByReplicas},
}

// isRollback allows everything about a service whose update fails, because Isonomia goes back to what ran before.
func (h history) isRollback(d Difference) bool {
	now := h.now()
	failing := func(service string) bool { return now.project.has(service, keyCommand, failingCommand) }
	if d.Kind == Exit {
		return slices.ContainsFunc(now.Command.Services, failing) && (d.Ours == "4" || d.Ours == "1")
	}
	return failing(d.Service)
}

// isRefusalOfLostVariable allows an up to fail and change nothing, if an env file has just lost a variable.
func (h history) isRefusalOfLostVariable(d Difference) bool {
	now := h.now()
	if now.Edit.Content != withoutVariable || now.ours[Subject{Kind: Exit}] == "0" || len(h) < 2 {
		return false
	}
	return d.Kind == Exit || d.Kind == Started && d.Ours == "" || d.Ours == h[len(h)-2].ours[d.Subject]
}

// isWaitForFinished allows wait to give the exit code of a finished container, which Docker does not find any more.
func (h history) isWaitForFinished(d Difference) bool {
	now := h.now()
	return now.Command.is("wait") && d.Kind == Exit && strings.HasSuffix(now.docker[Subject{Kind: Listed, Service: oneShot}], "exited "+d.Ours)
}

// isRestartOfServer allows a server without a restart policy to run again after a crash.
func (h history) isRestartOfServer(d Difference) bool {
	now := h.now()
	if now.Command.Words != crash || !now.Command.covers(d.Service) || now.project.values(d.Service, keyRestart) != nil {
		return false
	}
	return slices.ContainsFunc(h, func(m moment) bool { return m.project.isServer(d.Service) })
}

// isUnlistedOneOff allows ps to leave out one-off containers, and run -d to print no id.
func (h history) isUnlistedOneOff(d Difference) bool {
	if c := h.now().Command; d.Kind == Printed && c.is("run") {
		return c.has(detach) && d.Ours == ""
	}
	if d.Kind == Printed && h.now().Command.is("ps") {
		return slices.ContainsFunc(serviceNames, func(service string) bool {
			return h.now().docker[Subject{Kind: Listed, Service: service + oneOffSuffix}] != ""
		})
	}
	return d.Kind == Listed && isOneOff(d.Service) && d.Ours == ""
}

// isLogOfOneOff allows the log of a service to have the lines of its detached one-off containers too.
func (h history) isLogOfOneOff(d Difference) bool {
	own := slices.DeleteFunc(slices.Collect(strings.Lines(d.Ours)), func(line string) bool { return strings.Contains(line, oneOffSuffix+" starts") })
	return d.Kind == Printed && h.now().Command.is("logs") && strings.Join(own, "") == d.Docker &&
		slices.ContainsFunc(h, func(m moment) bool { return m.Command.is("run") && m.Command.has(detach) })
}

// isVolumeOfNoContainer allows the list of volumes to lack those of a service that was scaled to zero, and has never had a container.
func (h history) isVolumeOfNoContainer(d Difference) bool {
	isOfSuchAService := func(volume string) bool {
		_, name, _ := strings.Cut(strings.TrimSpace(volume), "_")
		return slices.ContainsFunc(h, func(m moment) bool {
			service, isZero := strings.CutSuffix(m.Command.Words, "=0")
			return m.Command.is("scale") && isZero && m.project.has(service, keyVolumes, name+":/files/"+name) &&
				!slices.ContainsFunc(h, func(m moment) bool { return m.docker[Subject{Kind: Listed, Service: service}] != "" })
		})
	}
	return d.Kind == Printed && h.now().Command.is("volumes") && strings.Join(slices.DeleteFunc(slices.Collect(strings.Lines(d.Docker)), isOfSuchAService), "") == d.Ours
}

// isRestartOfFirstReplica allows the first container to start again when its service gets replicas, or loses them.
func (h history) isRestartOfFirstReplica(d Difference) bool {
	if d.Kind != Started || len(h) < 2 {
		return false
	}
	listed := Subject{Kind: Listed, Service: d.Service}
	before, after := len(h[len(h)-2].docker.values(listed)), len(h.now().docker.values(listed))
	first, others, _ := strings.Cut(d.Ours, valueSeparator)
	return min(before, after) == 1 && before != after && strings.HasPrefix(first, "again ") && others == d.Docker
}

// mountOf returns the entry of volumes that has a file of the project.
func mountOf(file string) string {
	top, _, _ := strings.Cut(file, "/")
	return map[string]string{"conf": readOnlyDir, "site": writableDir, "app.conf": writableFile}[top]
}

// undeliveredEdits lists the edited files that a service mounts, and that no command had to bring it in the first n steps.
func (h history) undeliveredEdits(service string, n int) (files []string) {
	for i, m := range h {
		if mount := mountOf(m.Edit.File); mount != "" && slices.ContainsFunc(h[:i+1], func(m moment) bool { return m.project.has(service, keyVolumes, mount) }) {
			files = append(files, m.Edit.File)
		}
		if i < n && m.deliversEdits(service) {
			files = nil
		}
	}
	return files
}

func (m moment) succeeded() bool { return m.docker[Subject{Kind: Exit}] == "0" }

func (m moment) deliversEdits(service string) bool {
	c := m.Command
	enabled := slices.Contains(m.project.Services(), service) && (service != optional || c.Profile || len(c.Services) > 0)
	return m.succeeded() && enabled && c.covers(service) && (c.is("up") && !c.has("--no-recreate") || c.is("start", "restart") && m.docker[Subject{Kind: Started, Service: service}] != "")
}

func (h history) isEditOnItsWay(d Difference) bool {
	return d.Kind == File && slices.ContainsFunc(h.undeliveredEdits(strings.TrimSuffix(d.Service, oneOffSuffix), len(h)), func(file string) bool { return inContainer(file) == d.Name })
}

func (h history) isRestartForEdit(d Difference) bool {
	return d.Kind == Started && d.Ours != "" && h.now().Command.is("up", "start", "restart", "run", "scale", "create") && h.undeliveredEdits(d.Service, len(h)-1) != nil
}

// isLogOfRestart allows a log to repeat the line of a start, if an earlier step had a restart that isAllowed describes.
func (h history) isLogOfRestart(d Difference, isAllowed func(history, Difference) bool) bool {
	distinct := func(log string) []string { return slices.Compact(slices.Collect(strings.Lines(log))) }
	if d.Kind != Printed || !h.now().Command.is("logs") || len(d.Ours) < len(d.Docker) || !slices.Equal(distinct(d.Ours), distinct(d.Docker)) {
		return false
	}
	started := Subject{Kind: Started, Service: h.now().Command.Services[0]}
	for i, m := range h {
		if m.ours[started] != m.docker[started] && isAllowed(h[:i+1], Difference{started, m.docker[started], m.ours[started]}) {
			return true
		}
	}
	return false
}

func (h history) hasEditedAndWrittenMount() bool {
	for _, top := range []string{"site", "app.conf"} {
		if slices.ContainsFunc(h, func(m moment) bool { return strings.HasPrefix(m.Edit.File, top) }) &&
			slices.ContainsFunc(h, func(m moment) bool { return strings.Contains(m.Command.Words, inContainer(top)) }) {
			return true
		}
	}
	return false
}

func isInAnonymousVolume(d Difference) bool {
	return d.Kind == File && (strings.HasPrefix(d.Name, anonymousVolume+"/") || strings.HasPrefix(d.Name, ImageVolume+"/"))
}

// hasWrittenToDroppedImageVolume reports whether a service has a file in the volume of an image that it no longer has. Docker drops that file unasked.
func (h history) hasWrittenToDroppedImageVolume() bool {
	return slices.ContainsFunc(h, func(m moment) bool {
		return m.Command.is("exec") && strings.Contains(m.Command.Words, ImageVolume) && m.hasImageVolume(m.Command.Services[0]) &&
			!h.now().project.has(m.Command.Services[0], keyImage, release3)
	})
}

// hasImageVolume reports whether the containers of a service run the release that declares ImageVolume.
func (m moment) hasImageVolume(service string) bool {
	return strings.HasPrefix(m.docker[Subject{Variable, service, "RELEASE"}], "=3")
}

// isKeptInAnonymousVolume allows a file that Docker has left behind with a removed container, or with an image that declared the volume.
func (h history) isKeptInAnonymousVolume(d Difference) bool {
	if !isInAnonymousVolume(d) || d.Docker != "" {
		return false
	}
	for _, m := range slices.Backward(h) {
		hasOtherImage := m.docker[Subject{Kind: Running, Service: d.Service}] != "" && !m.hasImageVolume(d.Service)
		if m.docker[Subject{Kind: Listed, Service: d.Service}] == "" || hasOtherImage && strings.HasPrefix(d.Name, ImageVolume) && h.now().hasImageVolume(d.Service) {
			return true
		}
	}
	return false
}

// isSharedByReplicas allows a file in the anonymous volume of a service that has had several containers.
func (h history) isSharedByReplicas(d Difference) bool {
	return isInAnonymousVolume(d) && slices.ContainsFunc(h, func(m moment) bool { return len(m.docker.values(Subject{Kind: Listed, Service: d.Service})) > 1 })
}
