package main

import (
	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/server/api"
)

func openAPICommand() *cobra.Command {
	return &cobra.Command{
		Use:   "openapi",
		Short: "Print the OpenAPI description of the REST API",
		Long: `The output is OpenAPI 3.1 in JSON. No daemon is required. Each daemon serves the description of its own version at
/api/v1/openapi.json.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return writeJSON(cmd.OutOrStdout(), api.Description(binaryVersion()), "  ")
		},
	}
}
