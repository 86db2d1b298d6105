package mysql

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate/runner"
)

// view is the definition of a view. Its query does not name the view's own database.
type view struct {
	Name      string `json:"name"`
	Query     string `json:"query"`
	Check     string `json:"check,omitempty"` // CASCADED or LOCAL
	Definer   string `json:"definer"`
	Security  string `json:"security"`
	Algorithm string `json:"algorithm"`
	Collation string `json:"collation"` // of texts in it
}

func (s server) views(ctx context.Context, name string) ([]view, error) {
	rows, err := s.ask(ctx, fmt.Sprintf(`SELECT JSON_ARRAY(TABLE_NAME, VIEW_DEFINITION, CHECK_OPTION, DEFINER, SECURITY_TYPE, ALGORITHM, COLLATION_CONNECTION)
		FROM information_schema.VIEWS WHERE TABLE_SCHEMA = %s ORDER BY TABLE_NAME;`, literal(name)))
	var all []view
	for _, r := range rows {
		all = append(all, view{r.Text(0), unqualified(r.Text(1), name), r.Text(2), r.Text(3), r.Text(4), r.Text(5), r.Text(6)})
	}
	return all, err
}

// quoted matches the string literals and the dotted names in a query, as the server writes them.
var quoted = regexp.MustCompile(`(?s)'(?:[^'\\]|\\.)*'|` + "(?:`[^`]*`\\.?)+")

// unqualified removes the database from the start of the names in a query. Removing it elsewhere could turn a string into code.
func unqualified(query, database string) string {
	return quoted.ReplaceAllStringFunc(query, func(s string) string { return strings.TrimPrefix(s, identifier(database)+".") })
}

func (v view) create() string {
	at := strings.LastIndexByte(v.Definer, '@')
	check := ""
	if v.Check != "" && v.Check != "NONE" {
		check = " WITH " + v.Check + " CHECK OPTION"
	}
	return "SET collation_connection = " + literal(v.Collation) + ";\n" + alone(fmt.Sprintf("CREATE ALGORITHM=%s DEFINER=%s SQL SECURITY %s VIEW %s AS %s%s",
		v.Algorithm, account(v.Definer[:max(at, 0)], v.Definer[at+1:]), v.Security, identifier(v.Name), v.Query, check))
}

const maxStandIns = 1000 // things that broken views lack

// makeViews creates views, retrying until their dependencies exist. A broken view gets temporary stand-ins for its
// missing tables, columns and functions. Afterwards it is as broken as before.
func (s server) makeViews(ctx context.Context, name string, left []view) (err error) {
	if s.as == "" && len(left) > 0 {
		// Creating a view runs its functions. A function cannot create objects, so it cannot abuse SET USER.
		var drop func()
		if s, drop, err = s.helper(ctx, name, allOn(name), "SET USER ON *.*"); err != nil {
			return err
		}
		defer drop()
	}
	lacks := standIns{tables: map[string]bool{}, columns: map[string]bool{}, functions: map[string]int{}}
	defer func() {
		if drop := lacks.drop(); drop != "" {
			_, dropping := s.ask(context.WithoutCancel(ctx), "USE "+identifier(name)+";\n"+drop)
			err = errors.Join(err, dropping)
		}
	}()
	for range maxStandIns {
		if len(left) == 0 {
			return nil
		}
		var b strings.Builder
		for _, v := range left {
			b.WriteString(v.create())
		}
		c := s.client(name, "--force")
		c.Stdin = strings.NewReader(b.String())
		_ = runner.Run(ctx, c) // the missing views are found below
		made, err := s.views(ctx, name)
		if err != nil {
			return err
		}
		there := map[string]bool{}
		for _, v := range made {
			there[v.Name] = true
		}
		var missing []view
		for _, v := range left {
			if !there[v.Name] {
				missing = append(missing, v)
			}
		}
		if len(missing) < len(left) {
			left = missing
			continue
		}
		if err := lacks.provide(ctx, s, name, left); err != nil {
			return err
		}
	}
	return fmt.Errorf("make view %q: it lacks more than %d things", left[0].Name, maxStandIns)
}

// standIns are the temporary objects that broken views need while they are created.
type standIns struct {
	tables, columns map[string]bool
	functions       map[string]int // how many arguments
}

// The server's messages about something that a view lacks.
var (
	lacksTable    = regexp.MustCompile(`ERROR 1146 .*Table '(?:[^']*?\.)?([^'.]*)' doesn't exist`)
	lacksColumn   = regexp.MustCompile(`ERROR 1054 .*Unknown column '(?:[^']*\.)?([^'.]*)' in`)
	lacksFunction = regexp.MustCompile(`ERROR 1305 .*FUNCTION (?:.*\.)?(\S+) does not exist`)
	lacksRight    = regexp.MustCompile(`ERROR (1044|1142|1143|1356|1370) `)
	lacksArgument = regexp.MustCompile(`ERROR 1318 .*FUNCTION (?:.*\.)?(\S+); expected \d+, got (\d+)`)
)

// mayReachOut reports whether the administrator may create a view that needs rights on other databases. A function can fake that
// error. So either the database has no INVOKER function, or the view's definer is trusted and its query names another database.
func (s server) mayReachOut(ctx context.Context, name string, v view) bool {
	component := componentOf(name)
	if s.as == component+ownerEnd {
		return false
	}
	if !untrusted(component, v.Definer[:max(strings.LastIndexByte(v.Definer, '@'), 0)]) {
		named, err := s.ask(ctx, fmt.Sprintf("SELECT JSON_ARRAY(1) FROM information_schema.SCHEMATA WHERE INSTR(x'%x', CONCAT('`', SCHEMA_NAME, '`.'));", v.Query))
		if err == nil && len(named) > 0 {
			return true
		}
	}
	rows, err := s.ask(ctx, fmt.Sprintf("SELECT JSON_ARRAY(name) FROM mysql.proc WHERE db IN (%s, %s) AND type <> 'PROCEDURE' AND security_type = 'INVOKER';", literal(name), literal(component)))
	return err == nil && len(rows) == 0
}

// provide creates a stand-in for one missing table, column or function of the views.
func (l standIns) provide(ctx context.Context, s server, name string, views []view) error {
	isView := map[string]bool{}
	for _, v := range views {
		isView[v.Name] = true
	}
	var last error
	for _, v := range views {
		last = s.run(ctx, name, strings.NewReader(v.create()))
		if last != nil && lacksRight.MatchString(last.Error()) && s.mayReachOut(ctx, name, v) {
			last = s.administrator().run(ctx, name, strings.NewReader(v.create()))
		}
		if last == nil {
			return nil
		}
		said := last.Error()
		if m := lacksTable.FindStringSubmatch(said); m != nil {
			if isView[m[1]] {
				continue // its turn comes
			}
			l.tables[m[1]] = true
		} else if m := lacksColumn.FindStringSubmatch(said); m != nil && !l.columns[m[1]] {
			l.columns[m[1]] = true
		} else if m := lacksFunction.FindStringSubmatch(said); m != nil {
			l.functions[strings.Trim(m[1], "`")] = 0
		} else if m := lacksArgument.FindStringSubmatch(said); m != nil {
			l.functions[strings.Trim(m[1], "`")], _ = strconv.Atoi(m[2])
		} else {
			return fmt.Errorf("make view %q: %w", v.Name, last)
		}
		_, err := s.ask(ctx, "USE "+identifier(name)+";\n"+l.drop()+l.create())
		return err
	}
	return fmt.Errorf("make view %q: %w", views[0].Name, last)
}

func (l standIns) create() string {
	var b strings.Builder
	for table := range l.tables {
		fmt.Fprintf(&b, "CREATE TABLE %s (`isonomia` INT", identifier(table))
		for column := range l.columns {
			fmt.Fprintf(&b, ", %s INT", identifier(column))
		}
		b.WriteString(");\n")
	}
	for function, n := range l.functions {
		args := make([]string, n)
		for i := range args {
			args[i] = fmt.Sprintf("a%d INT", i)
		}
		fmt.Fprintf(&b, "CREATE FUNCTION %s (%s) RETURNS INT RETURN 1;\n", identifier(function), strings.Join(args, ", "))
	}
	return b.String()
}

func (l standIns) drop() string {
	var b strings.Builder
	for table := range l.tables {
		fmt.Fprintf(&b, "DROP TABLE IF EXISTS %s;\n", identifier(table))
	}
	for function := range l.functions {
		fmt.Fprintf(&b, "DROP FUNCTION IF EXISTS %s;\n", identifier(function))
	}
	return b.String()
}
