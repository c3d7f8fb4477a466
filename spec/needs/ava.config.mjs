export default { files: ['spec/needs/sample.ts'], extensions: ['ts'], workerThreads: false };
