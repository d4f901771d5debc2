package rpc

import (
	"fmt"
	"slices"
	"strings"

	"google.golang.org/grpc"
)

// checkRoleTable returns an error that names the methods without a row in methodRoles.
func checkRoleTable(services map[string]grpc.ServiceInfo) error {
	var missing []string
	for service, info := range services {
		for _, m := range info.Methods {
			name := "/" + service + "/" + m.Name
			if _, ok := methodRoles[name]; !ok {
				missing = append(missing, name)
			}
		}
	}
	if len(missing) == 0 {
		return nil
	}
	slices.Sort(missing)
	return fmt.Errorf("proto/methods.txt has no row for %s", strings.Join(missing, ", "))
}
