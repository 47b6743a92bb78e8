// The node-redis side of cluster_clients.py: reads the name of a step, and prints its result.
const { createCluster } = require("redis");

const [port, password] = process.argv.slice(2);
const cluster = createCluster({ rootNodes: [{ url: `redis://127.0.0.1:${port}` }], defaults: { password } });
cluster.on("error", () => {});

const steps = {
  async create() {
    if ((await cluster.ft._list()).includes("js")) await cluster.ft.dropIndex("js", { DD: true });
    await cluster.ft.create("js", { "$.n": { type: "NUMERIC", AS: "n" } }, { ON: "JSON", PREFIX: "js:" });
    const { total } = await cluster.ft.search("js", "*");
    for (let n = 0; n < 300; n++) await cluster.json.set(`js:${n}`, "$", { n });
    return total;
  },
  async search() {
    const found = await cluster.ft.search("js", "@n:[100 +inf]", { SORTBY: "n", LIMIT: { from: 0, size: 2 } });
    const sum = { type: "GROUPBY", REDUCE: { type: "SUM", property: "@n", AS: "sum" } };
    const { results } = await cluster.ft.aggregate("js", "*", { STEPS: [sum] });
    return `${found.total} ${found.documents.map(({ id }) => id)} ${results[0].sum}`;
  },
};

cluster.connect().then(async () => {
  for await (const step of require("readline").createInterface({ input: process.stdin })) {
    console.log(await steps[step]().catch((error) => `error ${error}`));
  }
  process.exit();
});
