package main

import "github.com/watermill-inbox/watermill-inbox/internal/testutil/services"

// databaseVariable selects the database of the quickstart and the CLI. It may point to production, so the tests use
// [services.PostgresVariable] instead.
const databaseVariable = "WATERMILL_INBOX_DSN"

// environment returns the variables that a command or an interactive shell needs to find the servers.
func environment(servers *services.Running) []string {
	variables := servers.Environment()
	if postgres := servers.Server("postgres"); postgres != nil {
		variables = append([]string{databaseVariable + "=" + postgres.URL}, variables...)
	}
	return variables
}
