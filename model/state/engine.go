package state

// EngineVersion is the first version of State that has Launch.Database.
const EngineVersion = 15

// Engine is a family of database servers that an image may run.
type Engine string

// Engines, as a model names them.
const (
	EnginePostgreSQL Engine = "postgresql"
	EngineMySQL      Engine = "mysql" // and MariaDB
	EngineRedis      Engine = "redis" // and Valkey
	EngineNone       Engine = "none"  // its data are only files
)
