package database

import (
	"slices"
	"strings"
)

// passwordVariables are those from which the usual images of the recognised engines take a password.
var passwordVariables = strings.Fields(`POSTGRES_PASSWORD POSTGRESQL_PASSWORD POSTGRESQL_POSTGRES_PASSWORD MARIADB_PASSWORD MARIADB_ROOT_PASSWORD MYSQL_PASSWORD
	MYSQL_ROOT_PASSWORD REDIS_PASSWORD VALKEY_PASSWORD`)

// PasswordOption is the option of Redis and Valkey whose value is the password.
const PasswordOption = "--requirepass"

// TakesPasswordFrom reports whether a database's image reads a password from a variable. With "_FILE" after its name, that variable names a file.
func TakesPasswordFrom(variable string) bool { return slices.Contains(passwordVariables, variable) }
