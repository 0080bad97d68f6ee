// Uses the generated Go client; see test_openapi.py.
package main

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"strings"

	api "client"
)

func must[T any](result T, _ *http.Response, err error) T {
	if err != nil {
		panic(fmt.Sprintf("%v: %s", err, err.(*api.GenericOpenAPIError).Body()))
	}
	return result
}

func expect(actual, expected int) {
	if actual != expected {
		panic(fmt.Sprintf("got %d instead of %d", actual, expected))
	}
}

func robot(pattern string) *api.RobotResource {
	grant := api.RobotResourceGrantsInner{Repository: &pattern, Actions: []string{"pull", "push"}}
	return &api.RobotResource{Grants: []api.RobotResourceGrantsInner{grant}}
}

func main() {
	user, password, _ := strings.Cut(os.Getenv("CREDENTIALS"), ":")
	ctx := context.WithValue(context.Background(), api.ContextBasicAuth, api.BasicAuth{UserName: user, Password: password})
	configuration := api.NewConfiguration()
	configuration.Servers = api.ServerConfigurations{{URL: os.Getenv("REGISTRY") + "/api/v1"}}
	client := api.NewAPIClient(configuration)
	resources := client.ResourcesAPI

	age := api.PolicyRetentionInnerKeepPushedwithin{String: api.PtrString("72h")}
	rule := api.PolicyRetentionInner{Repositories: []string{"shop/**"}, Keep: &api.PolicyRetentionInnerKeep{Pushedwithin: &age}}
	policy := api.Policy{Retention: []api.PolicyRetentionInner{rule}}
	must(resources.PutProject(ctx, "shop").ProjectResource(api.ProjectResource{Policy: &policy}).Execute())
	project := must(resources.GetProject(ctx, "shop").Execute())
	project.SetDescription("edited")
	must(resources.PutProject(ctx, "shop").ProjectResource(*project).Execute())

	must(resources.PutRobot(ctx, "shop+ci").RobotResource(*robot("shop/**")).Execute())
	secret := must(resources.IssueSecret(ctx, "shop+ci").Execute())
	must(resources.RenewRobot(ctx, "shop+ci").Execute())

	lab := &api.ProjectResource{Kind: api.PtrString("Project"), Name: api.PtrString("lab")}
	builder := robot("lab/**")
	builder.SetKind("Robot")
	builder.SetName("lab+ci")
	documents := []api.ApplyResourcesInner{{ProjectResource: lab}, {RobotResource: builder}}
	must(resources.Apply(ctx).Apply(api.Apply{Resources: documents}).Execute())

	expect(len(must(resources.ListProjects(ctx).Execute()).Items), 2)
	expect(len(must(client.ContentAPI.Tags(ctx).Repository("team/app").Execute()).Items), 1)
	expect(len(must(client.ContentAPI.Artifact(ctx).Repository("team/app").Reference("1").Execute()).Layers), 1)
	expect(len(must(client.AdminAPI.Cluster(ctx).Execute()).Members), 1)
	fmt.Println(secret.Secret)
}
