package mysql

import (
	"context"
	"fmt"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate/dbserver"
	"github.com/isonomia-mesh/isonomia/activate/runner"
)

// program is a trigger, a routine or an event. In a script, its body could end the statement early and add others.
type program struct {
	Create    []byte `json:"create"` // one statement, in Charset
	Mode      string `json:"mode"`
	Zone      string `json:"zone,omitempty"` // only an event has one
	Charset   string `json:"charset"`
	Collation string `json:"collation"`
	Database  string `json:"database"` // the database's collation when the program was made
}

// programs returns the programs of a database, in an order in which they can be created. It returns nil if the server
// is too old to create them one by one.
func (s server) programs(ctx context.Context, name string) ([]program, error) {
	rows, err := s.read(ctx, fmt.Sprintf(`SELECT JSON_ARRAY(0 /*M!100602 + 1 */);
		SELECT JSON_ARRAY('TRIGGER', TRIGGER_NAME) FROM information_schema.TRIGGERS WHERE EVENT_OBJECT_SCHEMA = %[1]s ORDER BY ACTION_ORDER, BINARY TRIGGER_NAME;
		SELECT JSON_ARRAY(type, name) FROM mysql.proc WHERE db = %[1]s ORDER BY type, name;
		SELECT JSON_ARRAY('EVENT', name) FROM mysql.event WHERE db = %[1]s ORDER BY name;`, literal(name)))
	if err != nil || len(rows) == 0 || rows[0].Text(0) != "1" {
		return nil, err
	}
	rows = rows[1:]
	var in, out strings.Builder
	in.WriteString("SET character_set_results = binary;\n")
	for _, r := range rows {
		mode := ""
		if strings.HasPrefix(r.Text(0), "PACKAGE") {
			mode = "ORACLE" // no other mode knows packages
		}
		fmt.Fprintf(&in, "SET sql_mode = '%s';\nSHOW CREATE %s %s;\n", mode, r.Text(0), identifier(r.Text(1)))
	}
	c := s.client(name, "--skip-column-names")
	c.Stdin, c.Stdout = strings.NewReader(in.String()), &out
	if err := runner.Run(ctx, c); err != nil {
		return nil, err
	}
	return programsIn(out.String(), rows)
}

var unescaped = strings.NewReplacer(`\\`, `\`, `\n`, "\n", `\t`, "\t", `\0`, "\x00")

// programsIn reads the client's answers to SHOW CREATE: one line for each kind and name that was asked for.
func programsIn(answer string, asked []dbserver.Row) ([]program, error) {
	all := []program{}
	for _, r := range asked {
		var line, zone string
		line, answer, _ = strings.Cut(answer, "\n")
		f := strings.Split(line, "\t")
		if r.Text(0) == "EVENT" && len(f) > 2 {
			zone = f[2]
			f = append(f[:2], f[3:]...)
		}
		if len(f) < 6 || !strings.HasPrefix(f[2], "CREATE ") {
			return nil, fmt.Errorf("unexpected answer to SHOW CREATE %s %q: %.100q", r.Text(0), r.Text(1), line)
		}
		all = append(all, program{Create: []byte(unescaped.Replace(f[2])), Mode: f[1], Zone: zone, Charset: f[3], Collation: f[4], Database: f[5]})
	}
	return all, nil
}

// script returns the statements that make the events in the current database, or the other programs.
func (d *definitions) script(events bool) string {
	switch {
	case d.Each == nil && events:
		return d.Events
	case d.Each == nil:
		return d.Programs
	}
	var b strings.Builder
	for _, p := range d.Each {
		if events != (p.Zone != "") {
			continue
		}
		if events {
			fmt.Fprintf(&b, "SET time_zone = %s;\n", literal(p.Zone))
		}
		create := alone(string(p.Create))
		if p.Database != d.Collation {
			create = fmt.Sprintf("ALTER DATABASE COLLATE %s;\n%sALTER DATABASE COLLATE %s;\n", literal(p.Database), create, literal(d.Collation))
		}
		fmt.Fprintf(&b, "SET sql_mode = %s, character_set_client = %s, collation_connection = %s;\n%sSET sql_mode = 0;\n", literal(p.Mode), literal(p.Charset), literal(p.Collation), create)
	}
	return b.String()
}

// alone wraps a statement so that the client cannot split it, and the server runs it as exactly one statement or refuses it.
func alone(statement string) string { return fmt.Sprintf("EXECUTE IMMEDIATE x'%x';\n", statement) }
