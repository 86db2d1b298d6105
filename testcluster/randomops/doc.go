// Package randomops is the pure half of the test of random operations (testcluster's TestRandomOperations_Long).
//
// Draw turns a seed into the commands that people type. The test types them on real nodes, while services append numbered
// records to their data, and gives Model a Report of each step. Model says whether the records and versions that were seen
// can be right. It knows the manual, and nothing of how Isonomia works.
//
// To add a kind of data, add a Kind and a row of DataSets in data.go. To add a command, add a Verb, a row of habits in
// draw.go, and its effect in effects.go. A fixed sequence of commands goes into episodes.go. work.go has what must run only once.
package randomops
