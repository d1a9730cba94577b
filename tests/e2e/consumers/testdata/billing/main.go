// Command billing runs the handler "on-order".
package main

import "github.com/watermill-inbox/watermill-inbox/tests/e2e/consumers/testdata/service"

func main() { service.Main() }
