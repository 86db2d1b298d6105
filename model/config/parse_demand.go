package config

import (
	"cmp"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
	"github.com/isonomia-mesh/isonomia/model/quantity"
	"github.com/isonomia-mesh/isonomia/model/schedule"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// defaultIdle is for how long nobody must have called a service for it to sleep.
const defaultIdle = 5 * time.Minute

// longest bounds the times in an on_demand block.
const longest = 365 * 24 * time.Hour

// onDemand reads when a service sleeps.
func (p *parser) onDemand(d *serviceDecl, b block) {
	c := p.read.content(b.body, shape("on_demand", "on_demand"))
	d.OnDemand = &OnDemand{
		Idle:      p.read.durationOf(c.has("idle"), 100*time.Millisecond, longest, defaultIdle),
		MinUptime: p.read.durationOf(c.has("min_uptime"), 0, longest, 0),
		MaxAge:    p.read.durationOf(c.has("max_age"), time.Second, longest, 0),
		MaxMemory: p.read.memory(c.has("max_memory")),
		Range:     b.at,
	}
	if a := c.has("on_idle"); a != nil {
		d.OnDemand.Stored = p.read.oneOf(a, []string{"snapshot"}, "", "on_idle cannot be %q") == "snapshot"
	}
	p.read.timetable(d.OnDemand, c)
}

// timetable reads when something runs.
func (r *reader) timetable(d *OnDemand, c content) {
	d.Every, d.Schedule = r.durationOf(c.has("every"), time.Second, longest, 0), r.schedule(c.has("schedule"))
	d.Queue = r.oneOf(c.has("overlap"), []string{"skip", "queue"}, "", "overlap cannot be %q") == "queue"
	if a := c.has("every"); a != nil && d.Schedule != "" {
		r.rep.fail(a.expr.Range(), "Remove either schedule or every.", "a service has either schedule or every, but cannot have both")
	}
	if a := c.has("time_zone"); a != nil {
		if d.TimeZone = r.timeZone(a); c.has("schedule") == nil && c.has("every") == nil {
			r.rep.fail(a.nameAt, `Add schedule = "0 3 * * *", or remove time_zone.`, "time_zone applies only to schedule or every, and neither is set")
		}
	}
}

func (r *reader) timeZone(a *attribute) string {
	name, ok := r.stringOf(a, "Europe/Berlin")
	if !ok {
		return ""
	}
	if _, err := schedule.Zone(name); err != nil {
		r.rep.fail(a.expr.Range(), zoneHint(name), "%v", err)
	}
	return name
}

func zoneHint(wrong string) string {
	names := schedule.ZoneNames()
	city := strings.ReplaceAll(path.Base(wrong), " ", "_")
	meant := suggest.Name(wrong, names)
	if i := slices.IndexFunc(names, func(name string) bool { return strings.EqualFold(path.Base(name), city) }); i >= 0 {
		meant = names[i]
	}
	if meant == "" || strings.ContainsAny(wrong, "0123456789") { // Etc/GMT+2 is two hours behind UTC
		return `Write an IANA time zone name, such as "Europe/Berlin" or "America/New_York".`
	}
	return "Did you mean " + strconv.Quote(meant) + "?"
}

// scheduled reads a schedule that is given directly in the service block. A job with a schedule does not run in
// deployments. It becomes a process that sleeps between its runs.
func (r *reader) scheduled(d *serviceDecl, c content) {
	switch a := cmp.Or(c.has("schedule"), c.has("every"), c.has("overlap"), c.has("time_zone")); {
	case a == nil || d.badType:
	case a.name == "overlap", a.name == "time_zone" && d.OnDemand == nil:
		r.rep.fail(a.nameAt, `Add schedule = "0 3 * * *", or remove this attribute.`, "service %q has the attribute %s, but no schedule", d.Name, a.name)
	case !types.Runs(d.Type):
		r.rep.fail(a.nameAt, "Remove this attribute. To schedule snapshots, write "+r.rep.inLanguage("backups: {every: 1h}.", `state { every = "1h" }.`), "a service of type %q has no %s", d.Type, a.name)
	case d.OnDemand != nil:
		r.rep.fail(a.nameAt, "Remove on_demand, or move this attribute into it.", "service %q has both the attribute %s and on_demand", d.Name, a.name)
	case d.All || d.Instances > 1:
		r.rep.fail(d.instancesAt, "Remove instances.", "service %q has %s and more than one instance, but each scheduled run happens on only one node", d.Name, a.name)
	case len(d.before) > 0:
		r.rep.fail(a.nameAt, "Split the job into two jobs: a scheduled job, and a job with before.", "job %q has both %s and before, but a job runs either at given times or in deployments", d.Name, a.name)
	default:
		d.OnDemand = &OnDemand{Idle: defaultIdle, Range: a.nameAt}
		r.timetable(d.OnDemand, c)
		if d.Type == types.Job && d.Run != nil {
			checkModule(r.rep, d)
			d.OnDemand.MaxAge = d.Run.StartWait
		}
		d.Type = types.Process
	}
}

// acceptAtOnce is the default limit on concurrent connections of a port with accept = "nowait".
const acceptAtOnce = 40

// accept reads whether a port is served as by inetd.
func (p *parser) accept(port *Port, c content) {
	n := p.read.intOf(c.has("at_once"), 1, 10_000, acceptAtOnce)
	a := c.has("accept")
	if a == nil {
		if b := c.has("at_once"); b != nil {
			p.rep.fail(b.expr.Range(), `Add accept = "nowait", or remove at_once.`, "at_once is only for a port that starts a process for each connection")
		}
		return
	}
	if b := c.has("listen"); b != nil {
		p.rep.fail(b.expr.Range(), "Remove either accept or listen.", "a port has either accept or listen, but cannot have both")
	}
	port.Handed = true
	if port.Accept = p.read.oneOf(a, []string{state.AcceptWait, "nowait"}, "", "accept cannot be %q"); port.Accept == "nowait" {
		port.Accept = strconv.Itoa(n)
	}
}

// checkAccept completes a service that is served as by inetd: it has one port, and sleeps while nobody calls.
func (p *parser) checkAccept(d *serviceDecl) {
	for _, port := range d.Ports {
		if port.Accept == "" || d.Run == nil {
			continue
		}
		if len(d.Ports) > 1 {
			p.rep.fail(port.Range, `Use listen = "fds", or split the service into two services.`, "service %q has several ports, but port %q uses accept, which passes a single socket as standard input", d.Name, port.Name)
		}
		d.Run.Launch.Accept = port.Accept
		if d.OnDemand == nil {
			d.OnDemand = &OnDemand{Idle: defaultIdle, Range: port.Range}
		}
	}
}

// schedule reads a timetable.
func (r *reader) schedule(a *attribute) string {
	text, ok := r.stringOf(a, `"0 3 * * *"`)
	if !ok {
		return ""
	}
	if _, err := schedule.Parse(text); err != nil {
		r.rep.fail(a.expr.Range(), `Write minute, hour, day of the month, month and day of the week: "30 3 * * mon-fri".`, "schedule = %q is not a valid cron schedule: %v", text, err)
	}
	return text
}

// memory reads an amount such as "512MiB"; 0 if there is none.
func (r *reader) memory(a *attribute) int64 {
	text, ok := r.stringOf(a, `"512MiB"`)
	if !ok {
		return 0
	}
	n, err := quantity.Parse(text)
	if err != nil || n < quantity.Milli<<20 {
		r.rep.fail(a.expr.Range(), `Write an amount with its unit, at least 1 MiB: "512MiB" or "2GiB".`, "%s = %q is not a valid amount of memory", a.name, text)
	}
	return n / quantity.Milli
}

// checkOnDemand refuses to let a service sleep that nobody could wake.
func (p *parser) checkOnDemand(d *serviceDecl) {
	if d.OnDemand == nil || d.badType {
		return
	}
	at := d.OnDemand.Range
	if d.Type != types.Process {
		p.rep.fail(at, "Remove on_demand from this service. The services that use its data can have on_demand.", "a service of type %q cannot have on_demand", d.Type)
		return
	}
	if d.OnDemand.Stored {
		if d.State == nil || !d.State.Managed {
			p.rep.fail(at, p.rep.inLanguage("Remove on_idle.", "Add state { managed = true }, or remove on_idle."), "service %q has no managed state of which a snapshot could be made", d.Name)
			return
		}
		d.State.Copies = max(d.State.Copies, 2) // the files are deleted only where another node has them
	}
	for _, port := range d.Ports {
		if port.Bound {
			p.rep.add(Diagnostic{Summary: "service \"" + d.Name + "\" binds its port itself, so the node cannot hold connections while the service sleeps", Subject: toRange(at),
				Hint: "Remove listen, and pass the port number to the program with self.port." + port.Name + ".", Related: []Range{Noted(port.Range, "its port")}})
			return
		}
	}
	if len(d.Ports) == 0 && !p.isDependedOn(d.Name) && d.OnDemand.Schedule == "" && d.OnDemand.Every == 0 {
		p.rep.fail(at, "Add "+p.rep.inLanguage("a port under expose", `port "main" {}`)+" or a schedule, or remove on_demand.", "nothing could wake service %q: it has no port and no schedule, and no service depends on it", d.Name)
	}
}

func (p *parser) isDependedOn(name string) bool {
	for _, s := range p.model.Services {
		for _, target := range s.DependsOn {
			if target == name {
				return true
			}
		}
	}
	return false
}
