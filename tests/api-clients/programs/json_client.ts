// Uses the generated TypeScript client; see test_openapi.py.

import { AdminApi, Configuration, ContentApi, ResourcesApi } from "./index";

declare const process: { env: Record<string, string> };

function expect(actual: number, expected: number) {
  if (actual !== expected) throw new Error(`got ${actual} instead of ${expected}`);
}

async function main() {
  const [username, password] = process.env.CREDENTIALS.split(":");
  const configuration = new Configuration({ basePath: `${process.env.REGISTRY}/api/v1`, username, password });
  const resources = new ResourcesApi(configuration);
  const content = new ContentApi(configuration);

  const policy = { retention: [{ repositories: ["shop/**"], keep: { pushedwithin: "72h" } }] };
  await resources.putProject({ name: "shop", projectResource: { policy } });
  const project = await resources.getProject({ name: "shop" });
  await resources.putProject({ name: "shop", projectResource: { ...project, description: "edited" } });

  const grants = [{ repository: "shop/**", actions: ["pull", "push"] }];
  await resources.putRobot({ name: "shop+ci", robotResource: { grants } });
  const { secret } = await resources.issueSecret({ name: "shop+ci" });
  await resources.renewRobot({ name: "shop+ci" });

  await resources.apply({
    apply: {
      resources: [
        { kind: "Project", name: "lab" },
        { kind: "Robot", name: "lab+ci", grants: [{ repository: "lab/**", actions: ["pull"] }] },
      ],
    },
  });

  expect((await resources.listProjects()).items.length, 2);
  expect((await content.tags({ repository: "team/app" })).total, 1);
  expect((await content.artifact({ repository: "team/app", reference: "1" })).layers.length, 1);
  expect((await new AdminApi(configuration).cluster()).members.length, 1);
  console.log(secret);
}

main();
