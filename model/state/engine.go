package state

// EngineVersion is the first version of State that has Launch.Database.
const EngineVersion = 15

// Engine is a family of database servers that an image may run.
type Engine string

// Values of Engine, spelled as in a model.
const (
	EnginePostgreSQL Engine = "postgresql"
	EngineMySQL      Engine = "mysql" // also covers MariaDB
	EngineRedis      Engine = "redis" // also covers Valkey
	EngineNone       Engine = "none"  // not a database; the data is treated as plain files
)
