package health

import (
	"strings"
	"testing"
	"time"
)

func tcpPorts(numbers ...int) (ports []Port) {
	for _, n := range numbers {
		ports = append(ports, Port{Number: n})
	}
	return ports
}

func TestJudgePorts(t *testing.T) {
	const deadline = 2 * time.Minute
	both, web := []int{22, 80}, []int{80}
	git := Ports{Open: tcpPorts(22, 80), Declared: both}
	half := Ports{Open: tcpPorts(22), Declared: both}
	backend := Ports{Open: tcpPorts(80), Exposed: both}
	datagrams := Ports{Open: []Port{{80, true}}, Declared: web}
	for name, c := range map[string]struct {
		now, before            Ports
		says                   string
		patience               time.Duration
		fails, extends, serves bool
	}{
		"the same":             {now: git, before: git, serves: true},
		"one of two":           {now: half, before: git, says: "port 80, although", patience: deadline, fails: true, extends: true},
		"on loopback":          {now: Ports{Open: tcpPorts(22), Loopback: tcpPorts(80), Declared: both}, before: git, says: "0.0.0.0", patience: deadline, fails: true, extends: true},
		"UDP":                  {now: Ports{Declared: web}, before: datagrams, says: "80/udp", patience: deadline, fails: true, extends: true},
		"first version":        {now: half, says: "port 80"},
		"never opened":         {now: half, before: half, says: "port 80", serves: true},
		"newly declared":       {now: half, before: Ports{Open: tcpPorts(22)}, says: "port 80"},
		"dropped by the model": {now: Ports{Open: tcpPorts(80), Declared: web, Exposed: both}, before: git, serves: true},
		"dropped by the image": {before: backend},
		"exposed in vain":      {now: backend, before: backend, serves: true},
		"exposed and closed":   {now: Ports{Exposed: both}, before: backend, says: "port 80", patience: deadline, extends: true},
		"unnamed and closed":   {before: Ports{Open: tcpPorts(80)}, says: "port 80", patience: deadline},
		"side port":            {now: backend, before: Ports{Open: tcpPorts(80, 81)}, says: "port 81", patience: undeclaredPortTimeout},
		"moved":                {now: Ports{Open: tcpPorts(8080), Exposed: both}, before: backend, says: "port 80"},
		"picked by the kernel": {now: backend, before: Ports{Open: tcpPorts(80, 40000)}, serves: true},
	} {
		v := JudgePorts(c.now, c.before, deadline)
		saysIt := strings.Contains(v.Why, c.says) && (v.Why == "") == (c.says == "")
		if !saysIt || v.Patience != c.patience || v.Fails != c.fails || v.Extends != c.extends {
			t.Errorf("%s: %+v", name, v)
		}
		if got := c.now.ServesAs(c.before); got != c.serves {
			t.Errorf("%s: serves is %t", name, got)
		}
	}
}

func TestListenerInAWrongPlaceIsNotMigrating(t *testing.T) {
	for _, c := range []struct {
		ports Ports
		want  bool
	}{{Ports{}, true}, {Ports{Open: tcpPorts(22)}, true}, {Ports{Open: tcpPorts(22, 80)}, false}, {Ports{Open: tcpPorts(81)}, false}, {Ports{Loopback: tcpPorts(80)}, false}} {
		if c.ports.Declared = []int{22, 80}; c.ports.MayBeMigrating() != c.want {
			t.Errorf("%+v: want %t", c.ports, c.want)
		}
	}
}

func TestIsDataFile(t *testing.T) {
	for want, files := range map[bool]string{
		true:  "/app.db-wal /ib_logfile0 /blog/catalog.json /queue/000003.log /pg_wal/00000001000000000000000A",
		false: "/app.log /app.log.1 /log /Logs/today.txt /error_log /20270102.log /app.pid /.lock /nohup.out",
	} {
		for file := range strings.FieldsSeq(files) {
			if IsDataFile(file) != want {
				t.Errorf("%s: want %t", file, want)
			}
		}
	}
}
