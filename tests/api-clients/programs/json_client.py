"""Uses the generated Python client; see test_openapi.py."""

import os

import openapi_client as api

user, password = os.environ["CREDENTIALS"].split(":")
client = api.ApiClient(api.Configuration(f"{os.environ['REGISTRY']}/api/v1", username=user, password=password))
resources, content, admin = api.ResourcesApi(client), api.ContentApi(client), api.AdminApi(client)

policy = api.Policy.from_dict({"retention": [{"repositories": ["shop/**"], "keep": {"pushedwithin": "72h"}}]})
resources.put_project("shop", api.ProjectResource(policy=policy))
project = resources.get_project("shop")
project.description = "edited"
resources.put_project("shop", project)

grant = api.RobotResourceGrantsInner(repository="shop/**", actions=["pull", "push"])
resources.put_robot("shop+ci", api.RobotResource(grants=[grant]))
secret = resources.issue_secret("shop+ci")
resources.renew_robot("shop+ci")

grant = api.RobotResourceGrantsInner(repository="lab/**", actions=["pull"])
documents = [api.ProjectResource(kind="Project", name="lab"), api.RobotResource(kind="Robot", name="lab+ci", grants=[grant])]
resources.apply(api.Apply(resources=[api.ApplyResourcesInner(document) for document in documents]))

assert len(resources.list_projects().items) == 2
assert content.tags("team/app").total == 1
assert len(content.artifact("team/app", "1").layers) == 1
assert len(admin.cluster().members) == 1
print(secret.secret)
