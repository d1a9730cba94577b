package health

// Warning describes a database setting that may lose messages or reduce performance.
type Warning struct {
	Check  string // name of the check, such as "durability"
	Cause  string
	Remedy string
}
