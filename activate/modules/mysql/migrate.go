package mysql

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/model/migration"
)

// migrationTable is the table in a component's database that records its applied migrations.
const migrationTable = "isonomia_migrations"

// migrated runs a component's migrations. They have no transaction, because the server commits at each statement that changes the schema.
type migrated struct {
	*component
	in activate.Instance
}

func (d migrated) table() string { return identifier(d.name) + "." + identifier(migrationTable) }

func (d migrated) Done(ctx context.Context) (all []migration.Done, err error) {
	there, err := d.ask(ctx, fmt.Sprintf("SELECT JSON_ARRAY(TABLE_TYPE) FROM information_schema.TABLES WHERE TABLE_SCHEMA = %s AND TABLE_NAME = %s;", literal(d.name), literal(migrationTable)))
	if err != nil || len(there) == 0 {
		return nil, err
	}
	if there[0].Text(0) == "VIEW" { // the administrator is about to write to it
		return nil, fmt.Errorf("%s is a view, but must be the table in which Isonomia records migrations: drop the view, or restore a snapshot", d.table())
	}
	reader, drop, err := d.reader(ctx, d.name) // a live service can still put a view there
	if err != nil {
		return nil, err
	}
	defer drop()
	rows, err := reader.read(ctx, fmt.Sprintf("SELECT JSON_ARRAY(name, digest, compatible, IF(done IS NULL, 0, 1), error) FROM %s ORDER BY name;", d.table()))
	for _, r := range rows {
		all = append(all, migration.Done{Name: r.Text(0), Digest: r.Text(1), Compatible: r.Text(2) == "1", Finished: r.Text(3) == "1", Error: r.Text(4)})
	}
	return all, err
}

func (d migrated) Run(ctx context.Context, m migration.Migration, text io.Reader) error {
	compatible := 0
	if m.Compatible {
		compatible = 1
	}
	_, err := d.ask(ctx, fmt.Sprintf(`CREATE TABLE IF NOT EXISTS %s (name VARCHAR(255) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin PRIMARY KEY, digest VARCHAR(64) NOT NULL, compatible TINYINT NOT NULL,
	begun DATETIME(6) NOT NULL, done DATETIME(6) NULL, error TEXT NOT NULL) ENGINE = InnoDB;
INSERT INTO %[1]s VALUES (%s, %s, %d, UTC_TIMESTAMP(6), NULL, '');`, d.table(), literal(m.Name), literal(m.Digest), compatible))
	if err != nil {
		return err
	}
	err = d.runPackageSQLFile(ctx, d.in, io.MultiReader(text, strings.NewReader(fmt.Sprintf("\n;\nUPDATE %s SET done = UTC_TIMESTAMP(6) WHERE name = %s;\n", d.table(), literal(m.Name)))))
	if err == nil {
		return nil
	}
	_, noting := d.ask(context.WithoutCancel(ctx), fmt.Sprintf("UPDATE %s SET error = %s WHERE name = %s;", d.table(), literal(err.Error()), literal(m.Name)))
	return errors.Join(err, noting)
}
