package compose

import (
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/logging"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// needlessLogOptions tune Docker's buffers and local copies. Here the node's log files are both, and no receiver holds up a container.
var needlessLogOptions = strings.Fields("mode max-buffer-size max-size max-file compress cache-disabled cache-max-size cache-max-file cache-compress")

// extraFieldLogOptions make Docker add labels and variables to each line.
var extraFieldLogOptions = strings.Fields("labels labels-regex env env-regex")

func (t *translator) writeLogging(s *service) {
	if s.Logging == nil {
		return
	}
	at := s.at.withKeys("logging", "driver")
	switch driver := state.LogDriver(s.Logging.Driver); {
	case driver == state.LogNone:
		t.writeAttribute(at, "log_driver", string(driver))
	case driver.Sends():
		if options, isUsable := t.logOptions(s, driver); isUsable {
			t.writeAttribute(at, "log_driver", string(driver))
			writeMapAttribute(t, s.at.withKeys("logging", "options"), "log_options", options)
		}
	case !slices.Contains([]state.LogDriver{"", "json-file", "local"}, driver):
		t.addWarning(at, "Use the driver syslog or journald, which log collectors can read too, or remove the key. isonomia logs shows the output.",
			"the log driver %s has no effect here: the output of %s stays on its node, and is sent nowhere else", driver, s.Name)
	}
}

// logOptions returns the options that a node obeys. isUsable is false if the lines could go to the wrong place without one of the others.
func (t *translator) logOptions(s *service, driver state.LogDriver) (options map[string]string, isUsable bool) {
	options, isUsable = map[string]string{}, true
	var lines []string
	for _, name := range state.SortedKeys(s.Logging.Options) {
		at, value := s.at.withKeys("logging", "options", name), s.Logging.Options[name]
		if name == logging.OptionTag {
			value = t.fillTag(s, value)
		}
		switch err := logging.CheckOption(driver, name, value); {
		case slices.Contains(needlessLogOptions, name):
		case slices.Contains(extraFieldLogOptions, name):
			t.addWarning(at, "Each line names its project, service and node. Put other text into the option tag, and remove this one.", "the log option %s has no effect here", name)
		case err == nil:
			options[name], lines = value, append(lines, name+"="+value)
		case name == logging.OptionTag: // Docker takes every Go template
			t.addWarning(at, "The lines get the container's name as their tag. Write the tag with those placeholders.", "%v", err)
		default:
			t.rejectLogOption(s, at, err)
			isUsable = false
		}
	}
	if _, err := logging.Parse(state.Logging{Driver: driver, Options: strings.Join(lines, "\n")}); isUsable && err != nil {
		t.rejectLogOption(s, s.at.withKeys("logging", "options"), err)
		isUsable = false
	}
	return options, isUsable
}

// rejectLogOption only warns about a service that is deployed without a driver. Release cb9a0d2 read no options, and its projects must still deploy.
func (t *translator) rejectLogOption(s *service, at keyPath, err error) {
	if deployed := t.project.deployed.service(s.name); deployed != nil && deployed.child("run").child("log_driver") == nil {
		t.addWarning(at, "Correct the option. Until then, the output stays on the node, and is sent nowhere else.", "%v", err)
		return
	}
	t.addError(at, "Correct the option, or remove it.", "%v", err)
}

// fillTag fills in the placeholders whose values only the Compose file has.
func (t *translator) fillTag(s *service, tag string) string {
	if s.ContainerName != "" {
		if tag == "" {
			return s.ContainerName
		}
		tag = logging.FillTag(tag, ".Name", s.ContainerName)
	}
	return logging.FillTag(tag, ".ImageName", t.imageTag(s))
}
