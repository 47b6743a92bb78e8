<?php
// Runs phpredis or Predis. programs.py describes the environment and the output.
// Like a web application, it has one request at a time, and makes a new client after an error.

function connect(string $library) {
    $seeds = explode(' ', getenv('SEEDS'));
    $isCluster = getenv('MODE') == 'cluster';
    $login = [getenv('APP_USER'), getenv('APP_PASSWORD')];
    $timeout = getenv('TUNED') ? 2 : 0;
    if ($library == 'predis') {
        require_once 'Predis/autoload.php';
        $parameters = ['scheme' => 'tls', 'username' => $login[0], 'password' => $login[1]];
        if ($timeout) $parameters += ['timeout' => $timeout, 'read_write_timeout' => $timeout];
        $uris = array_map(fn($seed) => "tls://$seed", $seeds);
        return new Predis\Client($isCluster ? $uris : $uris[0], ['cluster' => 'redis', 'parameters' => $parameters]);
    }
    if ($isCluster) return new RedisCluster(null, $seeds, $timeout, $timeout, false, $login, ['verify_peer' => true]);
    [$host, $port] = explode(':', $seeds[0]);
    $client = new Redis();
    $client->connect("tls://$host", $port, $timeout, null, 0, $timeout, ['auth' => $login]);
    return $client;
}

$name = "$argv[1]:command";
$now = fn() => (int) (microtime(true) * 1000);
$report = fn($event, $text = '') => print($now() . " $name $event " . strtr($text, "\r\n", '  ') . "\n");
$tags = explode(' ', getenv('TAGS'));
$report('begins');
echo "ready\n";
// Like PHP-FPM, this replaces a worker that has crashed.
$supervisor = getmypid();
while (pcntl_fork()) {
    pcntl_wait($status);
    $report('error', 'the worker has crashed');
    usleep(1000 * getenv('INTERVAL'));
}
for ($turn = 0; posix_getppid() == $supervisor; usleep(1000 * getenv('INTERVAL'))) {
    [$key, $value] = [$tags[$turn % count($tags)] . $name, $now()];
    try {
        $client ??= connect($argv[1]);
        if (!$client->rpush($key, $value)) throw new Exception($client->getLastError() ?? 'no reply');
        $report('wrote', "$key $value");
        $report('ok');
        $turn++;
    } catch (Exception $error) {
        $report('error', $error->getMessage());
        $client = null;
    }
}
