package main

import "github.com/watermill-inbox/watermill-inbox/internal/testutil/services"

// environment returns the variables that a command or an interactive shell needs to find the servers.
func environment(servers *services.Running) []string {
	variables := servers.Environment()
	if postgres := servers.Server("postgres"); postgres != nil {
		variables = append([]string{services.DatabaseVariable + "=" + postgres.URL}, variables...)
	}
	return variables
}
