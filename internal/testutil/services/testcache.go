package services

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
)

// Go reruns a cached test if an environment variable that the test has read has changed. The servers get new ports in
// every run, so their addresses would always defeat that cache. The go command therefore sees the servers' versions
// in place of each address, and the test binary restores the addresses before its first test.

// hiddenAddressesVariable carries the addresses past the go command, as a JSON object.
const hiddenAddressesVariable = "WATERMILL_INBOX_HIDDEN_ADDRESSES"

// DatabaseVariable selects the database of the quickstart and the CLI. It may point to production, so the tests use
// [PostgresVariable] instead.
const DatabaseVariable = "WATERMILL_INBOX_DSN"

// Versions describes the servers, as in "postgres 15.8, rabbitmq 3.10.8". It returns "" if a server is external,
// because that server's settings are unknown, so its version does not identify it.
func (r *Running) Versions(ctx context.Context) (string, error) {
	var versions []string
	for _, server := range r.servers {
		if server.node == nil {
			return "", nil
		}

		version, err := server.Version(ctx)
		if err != nil {
			return "", err
		}

		// A container's settings are in compose.yaml, which the linker omits from a test that starts no server.
		isContainer := server.kind.bin == ""
		if isContainer {
			version += fmt.Sprintf(" (container %.4x)", sha256.Sum256(composeFile))
		}

		versions = append(versions, server.Name()+" "+version)
	}

	return strings.Join(versions, ", "), nil
}

// HideAddresses rewrites the servers' variables for "go test", so that it can cache the tests that use them.
// versions is the result of [Running.Versions]. If it is empty, the addresses stay, and a new one reruns the tests.
func HideAddresses(variables []string, versions string) []string {
	if versions == "" {
		return variables
	}

	var rewritten []string
	addresses := map[string]string{}
	for _, variable := range variables {
		name, value, _ := strings.Cut(variable, "=")
		if value != "" && slices.Contains(addressVariables(), name) {
			addresses[name] = value
			value = versions
		}
		rewritten = append(rewritten, name+"="+value)
	}

	encoded, _ := json.Marshal(addresses) // a map of strings always encodes
	return append(rewritten, hiddenAddressesVariable+"="+string(encoded))
}

// addressVariables returns the names of the variables whose values differ in every run.
func addressVariables() []string {
	names := []string{DatabaseVariable}
	for _, k := range slices.Concat(kinds, []kind{moto, kafka}) {
		names = append(names, k.variable)
		if k.control != "" {
			names = append(names, k.control)
		}
	}
	return names
}

// init undoes [HideAddresses] in a test binary. Go does not record what a binary reads during initialization.
func init() {
	encoded := os.Getenv(hiddenAddressesVariable)
	if encoded == "" {
		return
	}

	var addresses map[string]string
	if err := json.Unmarshal([]byte(encoded), &addresses); err != nil {
		panic(fmt.Sprintf("services: %s is not valid JSON: %v", hiddenAddressesVariable, err))
	}

	for name, address := range addresses {
		_ = os.Setenv(name, address)
	}

	// A test may give a child process other addresses, which the child must not overwrite.
	_ = os.Unsetenv(hiddenAddressesVariable)
}
